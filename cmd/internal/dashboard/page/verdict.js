// The sentence at the top: whether all is well, and if not, what is wrong and what to do.

import {h, say} from './dom.js';
import {at, many, ours, shape} from './words.js';
import {toGuest, toHost} from './routes.js';
import {subjectOf, wrong} from './events.js';

const tones = ['bad', 'warn', 'busy'];
const shown = 4; // findings; the others are folded away
const noLeader = 'The cluster has no leader, so failover is not possible.';

const away = {
  silent: (n, leader) => [
    say`${toHost(n.name)} is unreachable.`,
    'Check its power and network.' +
      (n.witness
        ? ' Without the witness, a two-host cluster may not survive the next failure.'
        : leader
          ? ' Its protected guests fail over to their backup hosts.'
          : ''),
  ],
  'process-down': (n) => [say`hamgr is not running on ${toHost(n.name)}.`, 'Run systemctl start hamgr on that host.'],
  deaf: (n) => [say`${toHost(n.name)} is not receiving heartbeats.`, 'Check its management network and firewall.'],
  'second-path': (n) => [
    say`${toHost(n.name)} is reachable only on its second network.`,
    'Check its management network.',
  ],
};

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

// aboutGuest is a text with a link to the guest that it begins with.
function aboutGuest(status, text) {
  const about = status.protections.find((p) => text.startsWith(p.domain + ' is '));
  return about
    ? [toGuest(about.domain), h('bdi', null, ours(text.slice(about.domain.length)))]
    : h('bdi', null, ours(text));
}

// findings are what somebody should know, the worst first.
function findings(status, health, alarms) {
  const out = [];
  const add = (tone, what, todo) => out.push({tone, what, todo});
  const by = (phase) => status.protections.filter((p) => p.phase === phase);
  if (!status.index && !status.stale) {
    add('busy', say`hamgr on ${status.node} is starting.`, 'The cluster state has not been loaded yet.');
    return out;
  }
  const lost = by('lost');
  if (status.stale)
    add(
      'bad',
      status.leader ? 'This host has not caught up with the cluster.' : noLeader,
      h('bdi', null, `${ours(status.stale.reason)}. Showing the last known state.`),
    );
  if (lost.length)
    add(
      'bad',
      guests(lost, 'is lost and not running.', 'are lost'),
      say`Open ${toGuest(lost[0].domain)} to see how to recover it.`,
    );
  if (!status.leader && !status.stale)
    add('bad', noLeader, 'Start the missing managers. Running guests are not stopped.');
  for (const n of status.nodes) {
    if (n.drained || n.state === 'alive' || n.state === 'unknown') continue;
    add(
      n.state === 'second-path' ? 'warn' : 'bad',
      ...(away[n.state] || ((x) => [say`${toHost(x.name)} is ${x.state}.`, '']))(n, status.leader),
    );
  }
  for (const p of status.protections)
    if (p.waiting) add('warn', say`${toGuest(p.domain)} is down.`, h('bdi', null, ours(p.waiting)));
  const solo = by('solo');
  if (solo.length)
    add(
      'warn',
      guests(
        solo,
        'has no replica and would not survive a host failure.',
        'have no replica and would not survive a host failure',
      ),
      say`Open ${toGuest(solo[0].domain)} to see why.`,
    );
  const recovering = by('recovering').filter((p) => !p.waiting);
  if (recovering.length)
    add(
      'busy',
      guests(recovering, `is failing over to ${recovering[0].primary}.`, 'are failing over'),
      'No action is needed.',
    );
  const syncing = by('syncing');
  if (syncing.length)
    add(
      'busy',
      guests(syncing, `is being copied to ${syncing[0].backup}.`, 'are being copied to their backup hosts'),
      'Do not shut down any host until the copy is complete.',
    );
  for (const n of status.nodes)
    if (n.leaving && !n.drained && n.state === 'alive')
      add('busy', say`${toHost(n.name)} is shutting down or rebooting.`, 'Its guests are moving to other hosts.');
  const missing = new Set(health.missing || []);
  for (const text of health.problems) if (!missing.has(text)) add('warn', aboutGuest(status, text), '');
  for (const a of alarms || []) {
    const about = a.guest || a.host || '';
    if (!health.problems.some((text) => text.includes(about)))
      add('warn', [subjectOf(a), ': ', wrong(a.type), '.'], a.cause && h('bdi', null, ours(a.cause)));
  }
  if (!health.ok && out.length === 0) add('warn', h('bdi', null, ours(health.text)), '');
  return out.sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone));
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

export function verdict({status, health, alarms, guests: all, lost, asOf}) {
  const list = findings(status, health, alarms);
  let [first, ...others] = list.length
    ? list
    : [{tone: status.protections.length ? 'good' : 'quiet', what: well(status, all)[0], todo: well(status, all)[1]}];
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
