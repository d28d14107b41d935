// What would become of the guests if a host died now.

import {h} from './dom.js';
import {ours, shape} from './words.js';
import {toGuest, toHost} from './routes.js';

const shown = 6; // names of guests with the same fate; the others are folded away
const few = 10; // guests of a host that are all told of at once

// fates are the guests of a host by what would become of them, the worst first. Where many go on, who gets their next replicas is left out.
function fates(guests) {
  const out = new Map();
  for (const g of guests) {
    const outcome = g.survives && guests.length > few ? g.outcome.split('; then ')[0] : g.outcome;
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
  return h(
    'div',
    {class: 'deaths'},
    living(deaths, nodes).map((d) => {
      const [tone, text] = summary(d);
      return h(
        'section',
        {class: 'card death', key: d.node},
        h(heading, null, 'If ', toHost(d.node), ' fails'),
        h('p', {class: 'sum ' + tone}, text),
        d.guests.length > 0 && fateList(d),
      );
    }),
  );
}

export function deathView(deaths, nodes) {
  if (!deaths)
    return h('p', {class: 'none'}, deaths === undefined ? 'Loading…' : 'Not available: the managers did not respond.');
  const bad = living(deaths, nodes).filter((d) => summary(d)[0] === 'bad');
  return [
    h(
      'p',
      {class: 'sum ' + (bad.length ? 'bad' : 'good')},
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
    h('p', {class: 'sum ' + (impact.survives ? 'good' : 'bad')}, h('bdi', null, sentence(impact.outcome))),
    impact.advice && h('p', null, h('bdi', null, sentence(impact.advice))),
  );
}
