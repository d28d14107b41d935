// One guest: how it is, why, and what has happened to it.

import {get, guestPath} from './api.js';
import {h, say} from './dom.js';
import {bytes, lasting, many, ms, ours, percent, rate, shape, when} from './words.js';
import {charts} from './charts.js';
import {eventList} from './events.js';
import {failoverPicture} from './failover.js';
import {guestsOf, oneGuest, remarks} from './picture.js';
import {known, question} from './store.js';
import {moveGuest, protectGuest, unprotectGuest} from './orders.js';
import {toGuest, toHost} from './routes.js';

const find = (name) => known.status && known.status.protections.find((p) => p.domain === name);

const hasPauses = (p) => p && p.mode !== 'restart' && !p.function;

export function guestQuestions(name) {
  const owner = () => {
    const p = find(name);
    return p ? `${p.generation} ${p.phase} ${p.moving}` : 'none';
  };
  return [
    // Hosts may have to try something before they can tell, so this is asked only when the guest's state is another.
    question('explain', () => find(name) ? get(guestPath(name) + '/explain', 45000) : null, {stamp: owner}),
    question('failovers', () => get(guestPath(name) + '/failovers'), {stamp: owner}),
    question('tuning', () => hasPauses(find(name)) ? get(`/v1/guests/${encodeURIComponent(name)}/tuning`) : null),
    question('history', () => get('/v1/history?domain=' + encodeURIComponent(name))),
  ];
}

const modes = {
  buffer: 'buffer: what it sends waits until its replica has what led to it',
  checkpoint: 'checkpoint: what it sends does not wait; the last moments may be undone by a failover',
  restart: 'restart: its disks are copied, and after a failure it is booted from them',
};

function facts(rows) {
  return h('dl', {class: 'facts'}, rows.filter(([, value]) => value).map(([name, value]) => h('div', null, h('dt', null, name), h('dd', null, value))));
}

function measured(p) {
  const x = p.stats;
  if (!x) return [['Measured', 'nothing: its host did not answer, or has only begun']];
  if (x.function) return [['Requests', `${x.function.turns} since its program was started`], ['Tables', many(x.function.entries, 'entry', 'entries')]];
  return [
    ['Added latency', x.output_ms_p50 && `${ms(x.output_ms_p50)}; one in a hundred waits ${ms(x.output_ms_p99)}`],
    ['Pauses', x.epochs > 0 && `${ms(x.pause_ms_p50)} each, ${percent(x.stood_percent)} of its time`],
    ['Checkpoints', x.bytes_per_s > 0 && rate(x.bytes_per_s)],
    ['Clock', x.clock_problem && ours(x.clock_problem)],
  ];
}

function options(p) {
  return [
    ['Mode', (modes[p.mode] || p.mode) + (p.wanted_mode ? `; to be ${p.wanted_mode}` : '')],
    ['Memory', p.memory_bytes && bytes(p.memory_bytes)],
    ['Only backup', p.pinned_backup && toHost(p.pinned_backup)],
    ['Group', p.anti_affinity && say`${p.anti_affinity}: no two of it are to be on one host`],
    ['Home', (p.prefer || p.home) && [toHost(p.prefer || p.home), (p.prefer || p.home) !== p.primary && ': hamgr balance moves it there']],
    ['Starts after', p.after && p.after.flatMap((name, i) => [i > 0 && ', ', toGuest(name)])],
    ['Last rehearsal', p.rehearsal_failed ? h('bdi', null, ours(p.rehearsal_failed)) : p.rehearsed && ['passed at ', when(p.rehearsed)]],
    ['Service', p.probe && p.probe.url && h('bdi', null, p.probe.url)],
    ['If all copies are lost', p.on_loss === 'restart' ? 'it is started again, without its memory' : 'it stays off until an operator starts it'],
    ['Shared disks', p.shared_disks && h('bdi', null, p.shared_disks)],
  ];
}

function ifDead(e) {
  const all = e.if_dead || [];
  const matters = all.filter((d) => d.outcome !== 'nothing changes');
  const rest = all.length - matters.length;
  return h('section', {class: 'card'}, h('h2', null, 'If a host died now'),
    h('ul', {class: 'fates'}, matters.map((d) => h('li', {key: d.node}, shape(d.survives ? 'good' : 'bad'), h('div', null, h('p', null, toHost(d.node), ': ', h('bdi', null, ours(d.outcome))))))),
    rest > 0 && h('p', {class: 'none'}, `${many(rest, 'other host')}: nothing would change.`),
    (e.unfit || []).length > 0 && [h('h3', null, 'Cannot be its backup'), h('ul', {class: 'plain'}, e.unfit.map((u) => h('li', {key: u.node}, toHost(u.node), ': ', h('bdi', null, ours(u.why)))))]);
}

// explained is what the managers say of the guest as it is now; undefined while they are asked.
function explained(p) {
  const e = known.view.explain;
  return e && e.phase !== p.phase ? undefined : e;
}

function why(p, but) {
  const e = explained(p);
  const next = e && e.next.replace(/^nothing: it is protected/, 'nothing to do: it is protected');
  return facts([
    ['But', but && h('bdi', null, ours(but))],
    ['Because', p.phase !== 'protected' && p.reason && h('bdi', null, ours(p.reason))],
    ['Next', e === undefined ? 'hamgr is being asked …' : next && h('bdi', null, ours(next))],
  ]);
}

function stories() {
  const list = known.view.failovers;
  if (list === undefined) return h('p', {class: 'none'}, 'The hosts are being asked …');
  if (!list || list.length === 0) return h('p', {class: 'none'}, list ? 'It has not moved, as far as the hosts remember.' : 'Nothing is known of them.');
  const [last, ...older] = list.toReversed();
  return [failoverPicture(last), older.length > 0 && h('details', null, h('summary', null, `${older.length} before that`), older.map(failoverPicture))];
}

export function guestView(name) {
  const p = find(name);
  const g = guestsOf(known).find((x) => x.name === name);
  if (!g) {
    return [h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)), h('p', null, known.guests === undefined ? 'hamgr is being asked …' : 'No host runs a guest of this name, and none is protected.'), known.view.failovers?.length > 0 && stories()];
  }
  const but = remarks(known.health).get(name);
  const {tone, word} = g.state;
  return [
    h('header', {class: 'subject'},
      h('h1', {id: 'title', tabindex: '-1'}, h('bdi', null, name)),
      h('p', {class: 'state ' + tone}, shape(tone), h('span', null, word, p && h('span', {class: 'since'}, word.endsWith('but') ? ' see below' : ` for ${lasting(p.since)}`))),
      h('div', {class: 'orders'}, p ? [
        p.phase === 'protected' && !p.moving && h('button', {type: 'button', id: 'move', onclick: () => moveGuest(name)}, say`Move to ${p.backup} …`),
        h('button', {type: 'button', id: 'unprotect', onclick: () => unprotectGuest(name)}, 'Stop protecting …'),
      ] : h('button', {type: 'button', class: 'main', id: 'protect', onclick: () => protectGuest(name)}, 'Protect …'))),
    oneGuest(g, known.status.nodes),
    p ? why(p, but) : h('p', null, 'If its host dies, it dies, too.'),
    h('div', {class: 'columns'},
      h('div', null,
        h('section', {class: 'card'}, h('h2', null, 'Failovers'), stories()),
        p && explained(p) && ifDead(explained(p))),
      h('div', null,
        p && h('section', {class: 'card'}, h('h2', null, 'The last hour'), charts(known.view.history)),
        p && h('section', {class: 'card'}, h('h2', null, 'How it is protected'), facts([...options(p), ...measured(p), ['Shorter pauses', known.view.tuning?.gain && h('bdi', null, known.view.tuning.gain)]])),
        h('section', {class: 'card'}, h('h2', null, 'Events'), eventList(known.events.filter((e) => e.domain === name), 50)))),
  ];
}
