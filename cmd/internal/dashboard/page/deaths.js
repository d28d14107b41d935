// What would become of the guests if a host died now.

import {get} from './api.js';
import {h} from './dom.js';
import {ours, shape} from './words.js';
import {toGuest, toHost} from './routes.js';
import {known, outdated, question} from './store.js';

const shown = 6; // names of guests with the same fate; the others are folded away
const few = 10; // guests of a host that are all told of at once

const situations = new WeakMap(); // by status, because each card asks for it

// situation changes with everything in the status that a forecast could contradict.
function situation({status} = known) {
  if (!situations.has(status)) {
    const guests = status.protections.map((p) => [p.domain, p.phase, p.primary, p.verdict.replica]);
    const limits = status.limits?.map((l) => [l.nodes, l.guests]);
    situations.set(status, JSON.stringify([status.leader, limits, status.nodes.map((n) => n.verdict.condition), guests]));
  }
  return situations.get(status);
}

// forecastQuestions returns the questions about failures of hosts and of the network. They are asked only while wanted says so.
export const forecastQuestions = (wanted = () => true) =>
  Object.entries({deaths: '/v1/if-dead', network: '/v1/if-network-fails'}).map(([name, path]) =>
    question(name, () => (wanted() ? get(path, 20000) : null), {dear: true, stamp: () => wanted() && situation()}),
  );

// forecast returns the answer to one of those questions. It is undefined until there is one, and null if there is none.
export const forecast = (name) => (known.status.leader ? known.view[name] : null);

// conclusion draws the result of a forecast. It withholds one that is about an earlier state, which may contradict the summary.
export function conclusion(name, tone, ...text) {
  if (outdated(name)) return h('p', {class: 'sum outdated'}, 'The cluster has changed. Updating…');
  return h('p', {class: 'sum ' + tone}, text);
}

// noForecast takes the place of a forecast that is undefined or null.
export function noForecast(answer) {
  if (!known.status.leader) return h('p', {class: 'none'}, 'Not available while the cluster has no leader.');
  return h('p', {class: 'none'}, answer === undefined || outdated('deaths') ? 'Loading…' : 'Not available: the managers did not respond.');
}

// fates are the guests of a host by what would become of them, the worst first. Where many go on, who gets their next replicas is left out.
function fates(guests) {
  const out = new Map();
  for (const g of guests) {
    const outcome = (guests.length > few && g.brief) || g.outcome;
    if (!out.has(outcome)) out.set(outcome, {outcome, survives: g.survives, names: []});
    out.get(outcome).names.push(g.domain);
  }
  return [...out.values()].sort((a, b) => a.survives - b.survives || b.names.length - a.names.length);
}

function names(list) {
  const items = (some) => some.map((name) => h('li', {key: name}, toGuest(name)));
  return [
    h('ul', {class: 'names'}, items(list.slice(0, shown))),
    list.length > shown &&
      h(
        'details',
        null,
        h('summary', null, `${list.length - shown} more`),
        h('ul', {class: 'names'}, items(list.slice(shown))),
      ),
  ];
}

export function summary(death) {
  const gone = death.guests.filter((g) => !g.survives).length;
  if (death.guests.length === 0) return ['quiet', 'No protected guests are affected.'];
  if (gone === 0) return ['good', 'All protected guests would survive.'];
  return ['bad', gone === 1 ? '1 guest would not survive.' : `${gone} guests would not survive.`];
}

export function fateList(death) {
  const item = (f) =>
    h(
      'li',
      {key: f.outcome},
      shape(f.survives ? 'good' : 'bad'),
      h('div', null, names(f.names), h('p', null, h('bdi', null, ours(f.outcome)))),
    );
  const list = fates(death.guests);
  if (death.guests.length <= few) return h('ul', {class: 'fates'}, list.map(item));
  const well = list.filter((f) => f.survives);
  return [
    h('ul', {class: 'fates'}, list.filter((f) => !f.survives).map(item)),
    well.length > 0 &&
      h(
        'details',
        null,
        h('summary', null, `${well.reduce((sum, f) => sum + f.names.length, 0)} guests would survive`),
        h('ul', {class: 'fates'}, well.map(item)),
      ),
  ];
}

const inOrder = (a, b) => a.node.localeCompare(b.node, undefined, {numeric: true});

// living are those of the hosts that could die.
const living = (deaths, nodes) =>
  deaths.filter((d) => nodes.some((n) => n.name === d.node && !n.witness && n.verdict.condition !== 'unreachable')).sort(inOrder);

export function deathCards(deaths, nodes, heading) {
  if (!deaths) return noForecast(deaths);
  return h(
    'div',
    {class: 'deaths'},
    living(deaths, nodes).map((d) =>
      h(
        'section',
        {class: 'card death', key: d.node},
        h(heading, null, 'If ', toHost(d.node), ' fails'),
        conclusion('deaths', ...summary(d)),
        d.guests.length > 0 && fateList(d),
      ),
    ),
  );
}

export function deathView(deaths, nodes) {
  if (!deaths) return noForecast(deaths);
  const bad = living(deaths, nodes).filter((d) => summary(d)[0] === 'bad');
  return [
    conclusion(
      'deaths',
      bad.length ? 'bad' : 'good',
      shape(bad.length ? 'bad' : 'good'),
      ' ',
      bad.length
        ? [
            'Some guests would not survive a failure of ',
            bad.slice(0, 12).map((d, i) => [i > 0 && ' or ', h('bdi', null, d.node)]),
            bad.length > 12 && ' and others',
            '.',
          ]
        : 'All protected guests would survive the failure of any one host.',
    ),
    deathCards(deaths, nodes, 'h2'),
  ];
}

// networkCard shows what a failure of the management network would do.
export function networkCard(impact, heading) {
  if (!impact) return null;
  const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + '.';
  return h(
    'section',
    {class: 'card death', id: 'network-impact', key: 'network-impact'},
    h(heading, null, 'If the management network fails'),
    conclusion('network', impact.survives ? 'good' : 'bad', h('bdi', null, sentence(impact.outcome))),
    impact.advice && h('p', null, h('bdi', null, sentence(impact.advice))),
  );
}
