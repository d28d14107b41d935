// The summary at the top: whether all is well, and if not, what is wrong and what to do. It renders status.summary.

import {h} from './dom.js';
import {at, conditionWords, inOrder, many, ours, sentence, shape} from './words.js';
import {guestsOf} from './picture.js';
import {some, toGuest, toHost} from './routes.js';

const shown = () => (innerWidth > 640 ? 4 : 0); // findings; the others are folded away

// linked returns the message of a finding, with a link to the guest or host that it starts with.
function linked({guest, host, message}) {
  const name = guest || host;
  const text = message.endsWith('.') ? message : message + '.';
  if (!name || !text.startsWith(name + ' ')) return h('bdi', null, ours(text));
  return [(guest ? toGuest : toHost)(name), h('bdi', null, ours(text.slice(name.length)))];
}

function finding(f) {
  const others = f.others && [' Similar problems concern ', some(f.others, f.guest ? toGuest : toHost), '.'];
  return {tone: f.tone, what: linked(f), todo: [h('bdi', null, ours(sentence(f.advice))), others]};
}

// well describes a healthy cluster. all lists the guests of its hosts, if they are known. others names those that run unprotected.
function well({guests, counts}, all, others) {
  const n = guests - counts.off;
  if (guests === 0 && all?.length === 0) return {what: 'No guests yet', todo: 'Start a guest, then protect it here.'};
  if (guests === 0)
    return {what: 'No guests are protected', todo: 'Select a guest below to protect it against host failure.'};
  const what = 'Cluster healthy' + (others.length > 0 ? `, with ${many(others.length, 'unprotected guest')}` : '');
  const exposed = others.length > 0 && [' ', some(others, toGuest), n === 0 ? ' would not survive a host failure.' : ' would not.'];
  if (n === 0) return {what, todo: ['All protected guests are off. Their protection resumes when they start.', exposed]};
  return {what, todo: [`${n === 1 ? 'The protected guest' : `All ${n} protected guests`} would survive a host failure.`, exposed]};
}

// tally shows how many guests are in each condition, unless all are simply protected.
function tally({guests, counts}, unprotected) {
  const items = Object.entries({...counts, unprotected}).filter(([, n]) => n > 0);
  return (
    guests + unprotected > counts.protected &&
    h(
      'ul',
      {class: 'counts', 'aria-label': 'Guests by condition'},
      items.map(([condition, n]) => h('li', {key: condition}, `${n} ${conditionWords(condition)}`)),
    )
  );
}

// verdict draws the summary. It is the title of the view, unless that has its own.
export function verdict(known, isTitle) {
  const {status, guests, lost, asOf} = known;
  const summary = {guests: 0, ...status.summary};
  const unprotected = guestsOf(known).filter((g) => !g.p.phase).map((g) => g.name).sort(inOrder);
  const list = (summary.findings || []).map(finding);
  let [first, ...others] = summary.healthy ? [well(summary, guests, unprotected), ...list] : list;
  const outage = summary.outage && [h('bdi', {class: 'outage'}, summary.outage + '.'), ' '];
  first = {tone: summary.tone, what: [outage, first?.what], todo: [first?.todo, status.stale && ' Showing the last known state.']};
  if (lost)
    [first, others] = [
      {tone: 'quiet', what: 'Cluster unreachable', todo: ['Last known state, at ', at(asOf), ': ', first.what]},
      [],
    ];
  const listed = Math.min(shown(), others.length);
  const item = (f) => h('li', null, shape(f.tone), h('span', null, f.what, ' ', h('span', {class: 'todo'}, f.todo)));
  return h(
    'section',
    {key: 'verdict', class: 'verdict ' + first.tone, 'aria-label': 'Cluster health'},
    h(
      'div',
      {class: 'headline', role: 'status'},
      shape(first.tone),
      h('div', null, isTitle ? h('h1', {id: 'title', tabindex: '-1'}, first.what) : h('h2', null, first.what), h('p', null, first.todo)),
    ),
    listed > 0 && h('ul', {class: 'findings'}, others.slice(0, listed).map(item)),
    others.length > listed &&
      h(
        'details',
        null,
        h('summary', null, many(others.length - listed, 'more problem')),
        h('ul', {class: 'findings'}, others.slice(listed, 100).map(item)),
      ),
    tally(summary, unprotected.length),
  );
}
