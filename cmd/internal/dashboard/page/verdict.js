// The sentence at the top: whether all is well, and if not, what is wrong and what to do.

import {h, say} from './dom.js';
import {at, many, ours, problems, sentence, shape} from './words.js';
import {toGuest, toHost} from './routes.js';

const tones = ['bad', 'warn', 'busy', 'quiet'];
const shown = 4; // findings; the others are folded away
const noLeader = 'The cluster has no leader, so failover is not possible.';

// names are some, and how many more.
function names(list) {
  const some = list.slice(0, 3).map((p) => p.domain);
  const more = list.length - some.length;
  return some
    .flatMap((name, i) => [i > 0 && (i === some.length - 1 && !more ? ' and ' : ', '), toGuest(name)])
    .concat(more > 0 && ` and ${more} more`);
}

function guests(list, one, all) {
  return list.length === 1
    ? say`${toGuest(list[0].domain)} ${one}`
    : [`${list.length} guests ${all}: `, ...names(list), '.'];
}

// phases summarize the guests that share a phase, because a host failure affects hundreds at once.
const phases = {
  lost: (list) => [
    'bad',
    guests(list, 'is lost and not running.', 'are lost'),
    say`Open ${toGuest(list[0].domain)} to see how to recover it.`,
  ],
  solo: (list) => [
    'warn',
    guests(
      list,
      'has no replica and would not survive a host failure.',
      'have no replica and would not survive a host failure',
    ),
    say`Open ${toGuest(list[0].domain)} to see why.`,
  ],
  recovering: (list) => [
    'busy',
    guests(list, `is failing over to ${list[0].primary}.`, 'are failing over'),
    'No action is needed.',
  ],
  syncing: (list) => [
    'busy',
    guests(list, `is being copied to ${list[0].backup}.`, 'are being copied to their backup hosts'),
    'Do not shut down any host until the copy is complete.',
  ],
};

// linked returns the message of a problem, with a link to the guest or host that it starts with.
function linked({guest, host, message}) {
  const name = guest || host;
  const text = message.includes(': ') ? message : message + '.';
  if (!name || !text.startsWith(name + ' is ')) return h('bdi', null, ours(text));
  return [(guest ? toGuest : toHost)(name), h('bdi', null, ours(text.slice(name.length)))];
}

// finding returns the tone, the text and the advice for one problem.
function finding(item, status) {
  const advice = h('bdi', null, sentence(item.advice));
  if (item.kind === 'no-leader')
    return ['bad', noLeader, status.stale ? h('bdi', null, `${ours(item.message)}. Showing the last known state.`) : advice];
  if (item.kind === 'starting' && status.stale)
    return ['bad', linked(item), h('bdi', null, `${ours(status.stale.reason)}. Showing the last known state.`)];
  if (item.advisory) return ['quiet', linked(item), advice];
  const passing = item.kind === 'starting' || item.kind === 'host-stopping';
  return [passing ? 'busy' : item.severity === 'CRITICAL' ? 'bad' : 'warn', linked(item), advice];
}

// findings renders the cluster's problems, the worst first.
function findings(status, health) {
  const items = problems({status, health});
  const byName = new Map(status.protections.map((p) => [p.domain, p]));
  const out = [];
  for (const [kind, summarize] of Object.entries(phases)) {
    const list = items.filter((item) => item.kind === kind).map((item) => byName.get(item.guest) || {domain: item.guest});
    if (list.length) out.push(summarize(list));
  }
  const seen = new Set(); // the hosts that share a problem have one item each
  for (const item of items) {
    if (item.kind in phases || seen.has(item.message)) continue;
    seen.add(item.message);
    if (item.kind === 'no-leader' && status.stale) out.unshift(finding(item, status));
    else out.push(finding(item, status));
  }
  return out
    .map(([tone, what, todo]) => ({tone, what, todo}))
    .sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone));
}

function well(status, guests) {
  const n = status.protections.filter((p) => p.phase !== 'off').length;
  if (n === 0 && status.protections.length)
    return ['Cluster healthy', 'All guests are off. They will be protected when they start.'];
  if (n === 0 && guests && guests.length === 0) return ['No guests yet', 'Start a guest, then protect it here.'];
  if (n === 0) return ['No guests are protected', 'Select a guest below to protect it against host failure.'];
  return [
    'Cluster healthy',
    n === 1
      ? 'The protected guest would survive a host failure.'
      : `All ${n} protected guests would survive a host failure.`,
  ];
}

export function verdict({status, health, guests: all, lost, asOf}) {
  const list = findings(status, health);
  const [what, todo] = well(status, all);
  const healthy = problems({status, health}).every((item) => item.advisory);
  let [first, ...others] = healthy ? [{tone: status.protections.length ? 'good' : 'quiet', what, todo}, ...list] : list;
  if (lost)
    [first, others] = [
      {tone: 'quiet', what: 'Cluster unreachable', todo: ['Last known state, at ', at(asOf), ': ', first.what]},
      [],
    ];
  const item = (f) => h('li', null, shape(f.tone), h('span', null, f.what, ' ', h('span', {class: 'todo'}, f.todo)));
  return h(
    'section',
    {class: 'verdict ' + first.tone, 'aria-label': 'Cluster health'},
    h(
      'div',
      {class: 'headline', role: 'status'},
      shape(first.tone),
      h('div', null, h('h1', {id: 'title', tabindex: '-1'}, first.what), h('p', null, first.todo)),
    ),
    others.length > 0 && h('ul', {class: 'findings'}, others.slice(0, shown).map(item)),
    others.length > shown &&
      h(
        'details',
        null,
        h('summary', null, many(others.length - shown, 'more problem')),
        h('ul', {class: 'findings'}, others.slice(shown, 100).map(item)),
      ),
  );
}
