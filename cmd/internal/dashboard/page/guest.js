// One guest: how it is, why, and what has happened to it.

import {get, guestPath} from './api.js';
import {h, say} from './dom.js';
import {bytes, isDown, lasting, many, modes, ms, ours, percent, problems, rate, sentence, shape, when} from './words.js';
import {charts} from './charts.js';
import {noForecast} from './deaths.js';
import {eventList} from './events.js';
import {failoverPicture} from './failover.js';
import {guestsOf, oneGuest} from './picture.js';
import {eventsQuestion, findGuest as find, findHost, known, outdated, question} from './store.js';
import {actionBar} from './actions.js';
import {cancelPower, moveGuest, powerGuest, protectGuest, startAction, startGuest, unprotectGuest} from './orders.js';
import {toGuest, toHost} from './routes.js';

const limitsOf = (name) => (known.status.limits || []).filter((l) => (l.guests || []).includes(name));

const hasPauses = (p) => p && p.mode !== 'restart' && !p.function;

export function guestQuestions(name) {
  const owner = () => {
    const p = find(name);
    return p ? `${p.generation} ${p.phase} ${p.moving}` : 'none';
  };
  // The next step and the forecast also depend on the guest's faults, and on the state of every host.
  const situation = () => {
    const {verdict, backup} = find(name) || {};
    const faults = problems(known).filter((item) => item.guest === name && !item.advisory).map((item) => item.kind);
    const hosts = known.status.nodes.map((n) => [n.name, n.verdict.text, n.manager]);
    const limits = [limitsOf(name).length, known.status.shortages?.length];
    return JSON.stringify([owner(), backup, verdict?.condition, verdict?.pending, faults, hosts, limits, known.status.leader]);
  };
  return [
    // Hosts may have to try something before they can tell, so this is asked only when the guest's state is another.
    question('explain', () => (find(name) ? get(guestPath(name) + '/explain', 45000) : null), {stamp: situation}),
    question('failovers', () => get(guestPath(name) + '/failovers'), {stamp: owner}),
    question('tuning', () => (hasPauses(find(name)) ? get(`/v1/guests/${encodeURIComponent(name)}/tuning`) : null)),
    question('history', () => get('/v1/history?domain=' + encodeURIComponent(name))),
    eventsQuestion('domain', name),
  ];
}

function facts(rows) {
  return h(
    'dl',
    {class: 'facts'},
    rows.filter(([, value]) => value).map(([name, value]) => h('div', null, h('dt', null, name), h('dd', null, value))),
  );
}

function measured(p) {
  const x = p.stats;
  if (p.verdict.condition === 'off' || isDown(p)) return [];
  if (!x) return [['Statistics', 'not available: the host is not responding or has just started']];
  if (x.function)
    return [
      ['Requests', `${x.function.turns} since the program started`],
      ['Tables', many(x.function.entries, 'entry', 'entries')],
    ];
  return [
    ['Added latency', x.output_ms_p50 && `${ms(x.output_ms_p50)} median, ${ms(x.output_ms_p99)} p99`],
    ['Pauses', x.epochs > 0 && `${ms(x.pause_ms_p50)} median, ${percent(x.stood_percent)} of the time`],
    ['Traffic', x.bytes_per_s > 0 && rate(x.bytes_per_s)],
    ['Clock', x.clock_problem && ours(x.clock_problem)],
  ];
}

// verified is the result of the last hamgr verify.
function verified({verified: v, disks}) {
  if (!v) return disks && 'never';
  const result = v.mismatched_blocks
    ? `${many(v.mismatched_blocks, 'block')} differed, ${v.repaired_blocks || 0} repaired`
    : 'no differences';
  return [when(v.time), `: ${result}`, v.incomplete && h('bdi', null, ` (incomplete: ${ours(v.incomplete)})`)];
}

// withoutSecrets hides the credentials and the query of a URL.
const withoutSecrets = (url) => url.replace(/:\/\/[^/?#]*@/, '://xxxxx@').replace(/\?.*/, '?xxxxx');

// wayBack says how a guest gets back to its preferred host.
function wayBack(failback, preferred) {
  if (failback?.host === preferred && !failback.why_not) return ' (it returns there automatically)';
  return ' (run hamgr balance to move it back)';
}

function options(p) {
  const preferred = p.prefer || p.kept_home || p.home;
  return [
    [
      'Mode',
      p.mode +
        (modes[p.mode] ? `: ${modes[p.mode].about}` : '') +
        (p.wanted_mode ? ` (changing to ${p.wanted_mode})` : ''),
    ],
    ['Memory', p.memory_bytes && bytes(p.memory_bytes)],
    ['Pinned backup', p.pinned_backup && toHost(p.pinned_backup)],
    ['Unbuffered', p.unbuffered?.join(', ')],
    ['Accepted risks', p.accept?.join(', ')],
    ['Anti-affinity', p.anti_affinity && say`group ${p.anti_affinity}`],
    [
      'Preferred host',
      preferred && [toHost(preferred), preferred !== p.primary && wayBack(p.failback, preferred)],
    ],
    ['Starts after', p.after && p.after.flatMap((name, i) => [i > 0 && ', ', toGuest(name)])],
    ['Last rehearsal', p.rehearsal_failed ? 'failed' : p.rehearsed && ['passed at ', when(p.rehearsed)]],
    ['Last verified', verified(p)],
    ['Last backup', p.backups?.succeeded && when(p.backups.succeeded)],
    ['Health probe', p.probe && p.probe.url && h('bdi', null, withoutSecrets(p.probe.url))],
    ['If it is lost', p.on_loss === 'restart' ? 'reboot it automatically' : 'leave it off until an operator starts it'],
    ['Shared disks', p.shared_disks && [h('bdi', null, p.shared_disks), !p.copy_shared && ', with overlays']],
  ];
}

function ifDead(e) {
  if (!known.status.leader || !e) return noForecast(e);
  const all = e.if_dead || [];
  if (all.length === 0) return h('p', {class: 'none'}, 'There is no forecast for the guest in its present state.');
  const matters = all.filter((d) => !d.unaffected);
  const rest = all.length - matters.length;
  return [
    h(
      'ul',
      {class: 'fates'},
      matters.map((d) =>
        h(
          'li',
          {key: d.node},
          shape(d.survives ? 'good' : 'bad'),
          h('div', null, h('p', null, toHost(d.node), ': ', h('bdi', null, ours(d.outcome)))),
        ),
      ),
    ),
    rest > 0 && h('p', {class: 'none'}, `${many(rest, 'other host')}: no effect.`),
    (e.unfit || []).length > 0 && [
      h('h3', null, 'Unsuitable as backup host'),
      h(
        'ul',
        {class: 'plain'},
        e.unfit.map((u) => h('li', {key: u.node}, toHost(u.node), ': ', h('bdi', null, ours(u.why)))),
      ),
    ],
  ];
}

// explained is what the managers say of the guest as it is now; undefined while they are asked.
function explained(p) {
  const e = known.view.explain;
  return outdated('explain') || (e && e.phase !== p.phase) ? undefined : e;
}

function why(p) {
  const e = explained(p);
  const {condition, why: reason, next: advice, pending} = p.verdict;
  const limits = limitsOf(p.domain);
  const warnings = problems(known).filter(
    (item) => item.guest === p.domain && (item.degrades || item.advisory || item.kind === 'paused'),
  );
  const ofLimit = condition === 'at-risk' && known.status.leader && limits.length > 0;
  const shown = ofLimit || warnings.some((item) => item.cause === reason || item.message === reason);
  const step = e ? e.next : advice;
  const next = e === undefined ? 'Loading…' : step && h('bdi', null, ours(step));
  return facts([
    ...limits.map((l) => [
      'At risk',
      h('bdi', null, `It would not survive a failure of ${l.nodes.join(' or ')}: ${ours(l.why)}`),
    ]),
    ...warnings.map((item) => [
      item.kind === 'paused' ? 'Paused' : 'Warning',
      [h('bdi', null, ours(item.kind === 'paused' ? item.message : item.cause)), item.advice && '. ', h('bdi', null, sentence(item.advice))],
    ]),
    ['Reason', reason && !shown && h('bdi', null, ours(reason))],
    ['Pending', pending && [`It was asked to ${pending} at `, when(p.power.time), '.']],
    ['Next step', condition !== 'protected' && next],
  ]);
}

function stories() {
  const list = known.view.failovers;
  if (list === undefined) return h('p', {class: 'none'}, 'Loading…');
  if (!list || list.length === 0)
    return h('p', {class: 'none'}, list ? 'No failovers on record.' : 'The failover history is not available.');
  const [last, ...older] = list.toReversed();
  return [
    failoverPicture(last),
    older.length > 0 &&
      h('details', null, h('summary', null, many(older.length, 'earlier failover')), older.map(failoverPicture)),
  ];
}

function actions({name, p, at}) {
  if (!p.phase)
    return [{id: 'protect', action: findHost(at)?.actions?.protect, label: 'Protect…', main: true, run: () => protectGuest(name)}];
  const {move, reboot, stop, cancel, unprotect} = p.actions;
  return [
    {id: 'start', action: startAction(p), label: 'Start…', main: true, run: () => startGuest(name)},
    {id: 'move', action: move, label: move?.host ? say`Move to ${move.host}…` : 'Move…', run: () => moveGuest(name)},
    {id: 'reboot', action: reboot, label: 'Reboot…', run: () => powerGuest(name, 'Reboot')},
    {id: 'stop', action: stop, label: 'Stop…', run: () => powerGuest(name, 'Stop')},
    {id: 'cancel', action: cancel, label: `Cancel ${p.verdict.pending}…`, run: () => cancelPower(name)},
    {id: 'unprotect', action: unprotect, label: 'Unprotect…', run: () => unprotectGuest(name)},
  ];
}

export function guestView(name) {
  const p = find(name);
  const g = guestsOf(known).find((x) => x.name === name);
  if (!g) {
    const missing = known.guests === undefined ? 'Loading…' : 'No running or protected guest has this name.';
    return [
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h('p', null, missing),
      known.view.failovers?.length > 0 && stories(),
    ];
  }
  const {tone, text, since} = g.verdict;
  return [
    h(
      'header',
      {class: 'subject'},
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h(
        'p',
        {class: 'state ' + tone},
        shape(tone),
        h('span', null, h('span', {class: 'condition'}, text), since && h('span', {class: 'since'}, ` for ${lasting(since)}`)),
      ),
      actionBar(actions(g)),
    ),
    oneGuest(g, known.status.nodes),
    p ? why(p) : h('p', null, h('bdi', null, sentence(g.verdict.why) || 'This guest will stop if its host fails.')),
    h(
      'div',
      {class: 'columns'},
      h(
        'div',
        null,
        p &&
          h(
            'section',
            {class: 'card'},
            h('h2', null, 'Protection'),
            facts([
              ...options(p),
              ...measured(p),
              ['Tuning', known.view.tuning?.gain && h('bdi', null, known.view.tuning.gain)],
            ]),
          ),
        h('section', {class: 'card'}, h('h2', null, 'Failovers'), stories()),
        p && h('section', {class: 'card', id: 'forecast'}, h('h2', null, 'If a host fails now'), ifDead(explained(p))),
      ),
      h(
        'div',
        null,
        p && h('section', {class: 'card'}, h('h2', null, 'Last hour'), charts(known.view.history, !isDown(p))),
        h('section', {class: 'card'}, h('h2', null, 'Events'), eventList(known.view.events, 50)),
      ),
    ),
  ];
}
