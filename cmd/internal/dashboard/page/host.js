// One host: what is on it, and what would become of that.

import {get} from './api.js';
import {h, say} from './dom.js';
import {bytes, downFirst, hostState, many, shape} from './words.js';
import {actionBar} from './obstacles.js';
import {drainHost, undrainHost} from './orders.js';
import {eventList} from './events.js';
import {fateList, summary} from './deaths.js';
import {guestsOf} from './picture.js';
import {known, question} from './store.js';
import {toGuest} from './routes.js';

const shown = 60; // names

export const hostQuestions = () => [question('deaths', () => get('/v1/if-dead', 20000), {dear: true})];

function names(guests) {
  const item = (g) =>
    h('li', {key: g.name}, shape(g.state.tone), toGuest(g.name), h('span', {class: 'word'}, ' ', g.state.word));
  const sorted = guests.toSorted(downFirst);
  return [
    h('ul', {class: 'names even'}, sorted.slice(0, shown).map(item)),
    sorted.length > shown &&
      h(
        'details',
        null,
        h('summary', null, `${sorted.length - shown} more`),
        h('ul', {class: 'names even'}, sorted.slice(shown).map(item)),
      ),
  ];
}

const room = (total, free) => (total ? `${bytes(free)} free of ${bytes(total)}` : 'unknown');

export function hostView(name) {
  const n = known.status.nodes.find((x) => x.name === name);
  if (!n)
    return [
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h('p', null, 'The cluster has no host with this name.'),
    ];
  const state = hostState(n);
  const guests = guestsOf(known);
  const here = guests.filter((g) => g.at === name);
  const replicas = guests.filter((g) => g.p.backup === name);
  const death = ((known.status.leader && known.view.deaths) || []).find((d) => d.node === name);
  const fact = (what, value) => h('div', null, h('dt', null, what), h('dd', null, value));
  return [
    h(
      'header',
      {class: 'subject'},
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h(
        'p',
        {class: 'state ' + state.tone},
        shape(state.tone),
        h('span', null, state.word, n.leader && ', leader', !n.leader && n.manager && ', manager'),
      ),
      actionBar([
        n.drained || n.leaving
          ? {id: 'undrain', label: 'Undrain…', run: () => undrainHost(name)}
          : !n.witness && {id: 'drain', label: 'Drain…', run: () => drainHost(name)},
      ]),
    ),
    h(
      'dl',
      {class: 'facts beside'},
      fact('Address', n.addr),
      !n.witness && [
        fact('Memory', room(n.memory_total_bytes, n.memory_free_bytes)),
        fact('Disk', room(n.disk_total_bytes, n.disk_free_bytes)),
        (n.pools || []).filter(p => p.name).map(p => fact(`Pool ${p.name}`, room(p.total_bytes, p.free_bytes))),
      ],
      n.version && fact('Version', n.version),
    ),
    h(
      'div',
      {class: 'columns'},
      !n.witness &&
        h(
          'div',
          null,
          h(
            'section',
            {class: 'card'},
            h('h2', null, here.length === 0 ? 'No guests' : many(here.length, 'guest')),
            names(here),
          ),
          h(
            'section',
            {class: 'card'},
            h('h2', null, replicas.length === 0 ? 'No replicas' : many(replicas.length, 'replica')),
            names(replicas),
          ),
        ),
      h(
        'div',
        null,
        n.state !== 'silent' &&
          h(
            'section',
            {class: 'card death'},
            h('h2', null, say`If ${name} fails now`),
            death
              ? [h('p', {class: 'sum ' + summary(death)[0]}, summary(death)[1]), fateList(death)]
              : h(
                  'p',
                  {class: 'none'},
                  known.view.deaths === undefined ? 'Loading…' : 'Not available: the managers did not respond.',
                ),
          ),
        h(
          'section',
          {class: 'card'},
          h('h2', null, 'Events'),
          eventList(
            known.events.filter((e) => e.node === name || e.target === name),
            30,
          ),
        ),
      ),
    ),
  ];
}
