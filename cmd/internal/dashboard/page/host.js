// One host: what is on it, and what would become of that.

import {h, say} from './dom.js';
import {bytes, downFirst, many, ours, sentence, shape} from './words.js';
import {actionBar} from './actions.js';
import {drainHost, undrainHost} from './orders.js';
import {eventList} from './events.js';
import {conclusion, fateList, forecast, forecastQuestions, noForecast, summary} from './deaths.js';
import {guestsOf, unknownGuests} from './picture.js';
import {eventsQuestion, findHost, known} from './store.js';
import {toGuest} from './routes.js';

const shown = 60; // names

export const hostQuestions = (name) => [...forecastQuestions().filter((q) => q.name === 'deaths'), eventsQuestion('node', name)];

function names(guests) {
  const item = (g) =>
    h('li', {key: g.name}, shape(g.verdict.tone), toGuest(g.name), h('span', {class: 'word'}, ' ', g.verdict.text));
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

const fact = (what, value) => h('div', null, h('dt', null, what), h('dd', null, value));

const mostLines = 8;

// attention shows a host's faults, and what its drain still waits for.
function attention({verdict: {why, faults, left, next}, stays}) {
  const lines = (what, texts = []) =>
    texts.length > 0 &&
    fact(what, [
      texts.slice(0, mostLines).map((text) => h('p', null, h('bdi', null, ours(text)))),
      texts.length > mostLines && h('p', {class: 'none'}, `and ${texts.length - mostLines} more`),
    ]);
  const rows = [
    lines('Reason', [why].filter((text) => text && !faults?.includes(text) && !stays?.includes(text))),
    lines('Faults', faults),
    lines('Remaining', left),
    lines('Cannot move', stays),
    lines('Next step', next && [sentence(next)]),
  ];
  return rows.some(Boolean) && h('dl', {class: 'facts', id: 'attention', key: 'attention'}, rows);
}

export function hostView(name) {
  const n = findHost(name);
  if (!n)
    return [
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h('p', null, 'The cluster has no host with this name.'),
    ];
  const {tone, text, condition} = n.verdict;
  const guests = guestsOf(known);
  const here = guests.filter((g) => g.at === name);
  const noun = n.verdict.guests_unknown ? 'known guest' : 'guest';
  const replicas = guests.filter((g) => g.backup === name);
  const death = forecast('deaths')?.find((d) => d.node === name);
  return [
    h(
      'header',
      {class: 'subject'},
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h(
        'p',
        {class: 'state ' + tone},
        shape(tone),
        h('span', null, h('span', {class: 'condition'}, text), n.leader && ', leader', !n.leader && n.manager && ', manager'),
      ),
      actionBar([
        {id: 'drain', action: n.actions?.drain, label: 'Drain…', run: () => drainHost(name)},
        {id: 'undrain', action: n.actions?.undrain, label: 'Undrain…', run: () => undrainHost(name)},
      ]),
    ),
    attention(n),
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
            h('h2', null, here.length === 0 ? `No ${noun}s` : many(here.length, noun)),
            names(here),
            unknownGuests([n]),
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
        condition !== 'unreachable' &&
          h(
            'section',
            {class: 'card death'},
            h('h2', null, say`If ${name} fails now`),
            death
              ? [conclusion('deaths', ...summary(death)), fateList(death)]
              : noForecast(forecast('deaths')),
          ),
        h('section', {class: 'card'}, h('h2', null, 'Events'), eventList(known.view.events, 30)),
      ),
    ),
  ];
}
