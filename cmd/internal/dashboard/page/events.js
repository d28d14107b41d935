// The cluster's decisions and its alarms, in whole words.

import {h, say} from './dom.js';
import {lasting, ours, planned, shape, similar, when} from './words.js';
import {some, toGuest, toHost} from './routes.js';

const guest = (e) => toGuest(e.domain);
const node = (e) => (e.node ? toHost(e.node) : 'a host');
const target = (e) => (e.target ? toHost(e.target) : 'another host');
const group = (e) => h('bdi', null, e.domain);

// told has each kind of event with its tone and its sentence.
const told = {
  'register-node': ['', (e) => say`hamgr started on ${node(e)}.`],
  protect: [
    '',
    (e) =>
      e.target
        ? say`Protection enabled for ${guest(e)}, with ${target(e)} as backup host.`
        : say`Protection enabled for ${guest(e)}.`,
  ],
  unprotect: [
    '',
    (e) =>
      e.guest_ended
        ? say`${guest(e)} was removed and is no longer protected.`
        : say`${guest(e)} is no longer protected.`,
  ],
  'assign-backup': ['', (e) => say`Started copying ${guest(e)} to ${target(e)}.`],
  protected: ['good', (e) => say`${guest(e)} is protected, with its replica on ${target(e)}.`],
  solo: ['warn', (e) => say`${guest(e)} lost its replica on ${node(e)}.`],
  failover: [
    'warn',
    (e) =>
      planned(e)
        ? say`${guest(e)} moved from ${node(e)} to ${target(e)}.`
        : say`${guest(e)} failed over from ${node(e)} to ${target(e)}.`,
  ],
  restored: ['good', (e) => say`${guest(e)} is running on ${node(e)}.`],
  'failover-confirmed': ['', (e) => say`The failover of ${guest(e)} is final.`],
  'bypass-revoked': ['warn', (e) => say`All traffic of ${guest(e)} is buffered, so that it can fail over.`],
  unflushed: ['warn', (e) => say`The disks of ${guest(e)} on ${node(e)} are not flushed after its failover.`],
  flushed: ['good', (e) => say`The disks of ${guest(e)} on ${node(e)} are flushed.`],
  lost: ['bad', (e) => say`${guest(e)} was lost on ${node(e)}.`],
  'given-back': ['warn', (e) => say`${guest(e)} returned to ${target(e)}, because ${node(e)} could not run it.`],
  restart: ['warn', (e) => say`${guest(e)} is rebooting on ${target(e)}.`],
  'shut-down': ['', (e) => say`${guest(e)} was shut down. Protection resumes when it starts.`],
  start: ['', (e) => say`Starting ${guest(e)} on ${node(e)}.`],
  started: ['', (e) => say`${guest(e)} started on ${node(e)}.`],
  'move-to': ['', (e) => say`Copying ${guest(e)} from ${node(e)} to ${target(e)} before moving it.`],
  seed: ['', (e) => say`Seeding the disks of ${guest(e)} on ${target(e)}. It stays protected.`],
  seeded: ['', (e) => say`The disks of ${guest(e)} are seeded on ${target(e)}.`],
  'seed-failed': ['warn', (e) => say`The disks of ${guest(e)} cannot be seeded on ${target(e)}.`],
  'seed-resumed': ['', (e) => say`The seed of ${guest(e)} on ${target(e)} is catching up.`],
  'move-cancelled': ['', (e) => say`The move of ${guest(e)} to ${target(e)} was cancelled.`],
  'failback-scheduled': ['', (e) => say`The guests of ${node(e)} will return to it if it stays healthy.`],
  'failback-postponed': ['', (e) => say`The return of the guests to ${node(e)} was postponed.`],
  'failback-skipped': ['warn', (e) => say`${guest(e)} does not return to ${target(e)} automatically.`],
  'seed-cancelled': ['', (e) => say`The seed of ${guest(e)} on ${target(e)} was cancelled.`],
  reset: ['warn', (e) => say`${guest(e)} was reset, because its health probe kept failing.`],
  'older-copy': ['warn', (e) => say`${guest(e)} is booting on ${target(e)} from a copy of its disks.`],
  'older-copy-found': ['warn', (e) => say`${node(e)} has a bootable copy of the disks of ${guest(e)}.`],
  'older-copy-gone': ['warn', (e) => say`${node(e)} discarded its stale copy of the disks of ${guest(e)}.`],
  move: ['', (e) => say`Moving ${guest(e)} from ${node(e)} to ${target(e)}.`],
  'move-failed': ['warn', (e) => say`${guest(e)} could not be moved and stays on ${node(e)}.`],
  'state-restored': ['', () => 'Protection policies were restored from a saved state.'],
  'part-faulty': ['warn', (e) => say`A disk or network of ${node(e)} is not working.`],
  'part-healthy': ['good', (e) => say`A disk or network of ${node(e)} is working again.`],
  'part-removed': ['', (e) => say`${node(e)} no longer uses a faulty disk or network.`],
  trouble: ['warn', (e) => say`${guest(e)} has a problem.`],
  slowed: ['', (e) => say`The disk writes of ${guest(e)} are waiting for its replica.`],
  'probe-failed': ['warn', (e) => say`The health probe of ${guest(e)} is failing.`],
  'probe-passed': ['good', (e) => say`The health probe of ${guest(e)} is passing again.`],
  'stop-requested': ['', (e) => say`An operator asked ${guest(e)} to stop.`],
  'grow-requested': ['', (e) => say`An operator asked for a larger disk in ${guest(e)}.`],
  'snapshot-requested': ['', (e) => say`An operator used a snapshot command on ${guest(e)}.`],
  'reboot-requested': ['', (e) => say`An operator asked ${guest(e)} to reboot.`],
  rebooted: ['good', (e) => say`${guest(e)} has rebooted.`],
  'power-request-abandoned': ['warn', (e) => say`The request to stop or reboot ${guest(e)} was abandoned.`],
  'console-opened': ['', (e) => say`An operator opened the console of ${guest(e)}.`],
  'rehearsal-passed': ['good', (e) => say`The replica of ${guest(e)} on ${target(e)} passed its rehearsal.`],
  'rehearsal-failed': ['warn', (e) => say`The replica of ${guest(e)} on ${target(e)} failed its rehearsal.`],
  verified: ['', (e) => say`Verification of the replica of ${guest(e)} finished.`],
  'replica-mismatch': ['warn', (e) => say`The replica of ${guest(e)} on ${target(e)} did not match the guest's disks.`],
  'backup-failed': ['warn', (e) => say`The backup of ${guest(e)} failed.`],
  'backup-succeeded': ['good', (e) => say`The backup of ${guest(e)} succeeded.`],
  together: ['warn', (e) => say`${guest(e)} violates its anti-affinity rule.`],
  apart: ['good', (e) => say`${guest(e)} satisfies its anti-affinity rule again.`],
  degraded: ['warn', (e) => say`${guest(e)} is degraded.`],
  'fully-protected': ['good', (e) => say`${guest(e)} is fully protected again.`],
  suspended: ['warn', (e) => say`${guest(e)} was paused by a user.`],
  resumed: ['', (e) => say`${guest(e)} was resumed.`],
  'copy-found': [
    'warn',
    (e) => say`A duplicate of ${guest(e)} is running on ${node(e)} and was isolated from the network.`,
  ],
  'copy-gone': ['good', (e) => say`The duplicate of ${guest(e)} on ${node(e)} has stopped.`],
  released: ['warn', (e) => say`${guest(e)} ran on ${node(e)} without hamgr, and continues from that copy.`],
  diverged: ['bad', (e) => say`${guest(e)} also ran on ${node(e)}. Its disks have diverged, and you must choose a copy.`],
  'copy-chosen': ['', (e) => say`The copy of ${guest(e)} on ${node(e)} was chosen.`],
  'copy-switched': ['warn', (e) => say`${guest(e)} is switching from its copy on ${node(e)} to the chosen copy.`],
  'older-disks': ['warn', (e) => say`${guest(e)} is using outdated disks, or will at its next start.`],
  'newest-disks': ['good', (e) => say`${guest(e)} is using its most recent disks.`],
  'copy-off': ['', (e) => say`Copying the stopped guest ${guest(e)} to ${target(e)}.`],
  'copied-off': ['good', (e) => say`The stopped guest ${guest(e)} has a complete replica on ${target(e)}.`],
  'move-off': ['', (e) => say`Moving the stopped guest ${guest(e)} from ${node(e)} to ${target(e)}.`],
  'moved-off': ['', (e) => say`The stopped guest ${guest(e)} moved from ${node(e)} to ${target(e)}.`],
  'copy-off-failed': ['warn', (e) => say`The stopped guest ${guest(e)} cannot be copied to ${target(e)}.`],
  'copy-off-cancelled': ['', (e) => say`The copy of the stopped guest ${guest(e)} to ${target(e)} was cancelled.`],
  'host-booted': ['', (e) => say`${node(e)} rebooted, and ${guest(e)} is not running.`],
  drain: ['', (e) => say`Draining ${node(e)}.`],
  undrain: ['', (e) => say`${node(e)} is no longer drained.`],
  'node-joined': ['', (e) => say`${node(e)} joined the cluster.`],
  'node-removed': ['', (e) => say`${h('bdi', null, e.node || '')} was removed from the cluster.`],
  'host-reported': ['warn', (e) => say`A monitor reported that ${node(e)} is failing.`],
  'report-over': ['good', (e) => say`A monitor reported that ${node(e)} has recovered.`],
  'user-added': ['', (e) => say`User ${e.node || ''} was added.`],
  'user-removed': ['', (e) => say`User ${e.node || ''} was removed.`],
  'manager-added': ['', (e) => say`${node(e)} is now a manager.`],
  'manager-removed': ['', (e) => say`${node(e)} is no longer a manager.`],
  'witness-silent': ['warn', (e) => say`Witness ${node(e)} is unreachable.`],
  'witness-heard': ['good', (e) => say`Witness ${node(e)} is reachable again.`],
  'mode-wanted': ['', (e) => say`Switching ${guest(e)} to ${e.target || ''} mode.`],
  mode: ['', (e) => say`${guest(e)} is now in ${e.target || ''} mode.`],
  changed: ['', (e) => say`The options of ${guest(e)} were changed.`],
  'scale-created': ['', (e) => say`Scale group ${group(e)} was created.`],
  'scale-ordered': ['', (e) => say`Changing the active members of ${group(e)}.`],
  'scale-split': ['', (e) => say`New flows of ${group(e)} were redirected.`],
  'scale-started': ['', (e) => say`${e.target || 'A member'} of ${group(e)} started.`],
  'scale-stopped': ['', (e) => say`${e.target || 'A member'} of ${group(e)} was shut down.`],
  'scale-lost': [
    'warn',
    (e) => say`${e.target || 'A member'} of ${group(e)} was lost. New flows go to the other members.`,
  ],
  'scale-member': ['', (e) => say`Starting or stopping ${e.target || 'a member'} of ${group(e)}.`],
  'scale-drained': ['', (e) => say`${e.target || 'A member'} of ${group(e)} has no old flows left.`],
  'scale-announced': ['', (e) => say`The active member of ${group(e)} was announced on the network.`],
  'scale-busy': ['', (e) => say`The load on ${e.target || 'a member'} of ${group(e)} changed.`],
  'scale-grown': ['', (e) => say`Scaling ${group(e)} out by one member.`],
  'scale-shrunk': ['', (e) => say`Scaling ${group(e)} in by one member.`],
  'scale-removed': ['', (e) => say`Scale group ${group(e)} was removed.`],
};

export const kinds = Object.keys(told);

function sentence(e) {
  const [, text] = told[e.kind] || ['', () => say`${e.kind}: ${e.domain || e.node || ''}`];
  return text(e);
}

const tone = (e) => (planned(e) ? '' : told[e.kind] && told[e.kind][0]);

export function eventList(events, most) {
  if (!events) return h('p', {class: 'none'}, events === undefined ? 'Loading…' : 'Events are not available.');
  if (events.length === 0) return h('p', {class: 'none'}, 'No events.');
  return h(
    'ol',
    {class: 'events'},
    events
      .slice(0, most)
      .map((e) =>
        h(
          'li',
          {key: e.index},
          h('span', {class: 'mark'}, tone(e) && shape(tone(e))),
          h('div', null, h('p', null, sentence(e)), e.cause && h('p', {class: 'cause'}, h('bdi', null, ours(e.cause)))),
          when(e.time),
        ),
      ),
  );
}

const severe = {CRITICAL: 'bad', MAJOR: 'warn', MINOR: 'warn', WARNING: 'warn'};

const types = {
  'compute.host.down': 'host is down',
  'hamgr.protection.solo': 'no replica',
  'hamgr.protection.lost': 'guest is lost',
  'hamgr.protection.degraded': 'protection is degraded',
  'hamgr.protection.together': 'anti-affinity rule violated',
  'hamgr.protection.mismatch': 'replica did not match the disks',
  'hamgr.guest.service': 'health probe is failing',
  'hamgr.guest.copy': 'a duplicate is running',
  'hamgr.guest.older-disks': 'outdated disks',
  'hamgr.guest.backup': 'backup failed or is overdue',
  'hamgr.guest.diverged': 'copies have diverged',
  'hamgr.guest.single-copy': 'stopped, with only one copy',
  'hamgr.guest.start-failed': 'failed to start',
  'hamgr.guest.stale-share': 'shared images are outdated',
  'hamgr.protection.seed': 'disks cannot be copied',
  'hamgr.guest.waiting': 'down and waiting to start',
  'hamgr.cluster.quorum': 'the cluster has lost quorum',
  'hamgr.host.problem': 'host needs attention',
  'hamgr.witness': 'witness is unreachable',
  'hamgr.host.away': 'host is unreachable',
  'hamgr.host.needed': 'single point of failure',
  'hamgr.host.room': 'not enough N+1 capacity',
  'hamgr.protection.rehearsal': 'rehearsal failed',
  'hamgr.host.network': 'network problem between hosts',
  'hamgr.host.storage': 'storage is not working',
  'hamgr.host.state-disk': 'the state disk is not working',
  'hamgr.host.guest-network': 'cut off from a guest network',
  'hamgr.host.reported': 'a monitor reported a failure',
  'hamgr.scale.member': 'a member was lost',
};

// wrong is what an alarm means.
const wrong = (type) => types[type] || type;

const subjectOf = (a) => (a.guest ? toGuest(a.guest) : a.host ? toHost(a.host) : 'Cluster');

const worst = ['CRITICAL', 'MAJOR', 'MINOR', 'WARNING'];

// alarmItem shows one alarm, or many of one type with the newest as an example.
function alarmItem(list) {
  const [a] = list;
  const subject = list.length === 1 ? subjectOf(a) : some(list.map((x) => x.guest || x.host), a.guest ? toGuest : toHost);
  return h(
    'li',
    {key: a.id},
    h('span', {class: 'mark'}, shape(severe[a.severity] || 'quiet')),
    h(
      'div',
      null,
      h('p', null, subject, ': ', wrong(a.type), h('span', {class: 'severity'}, ` (${a.severity.toLowerCase()})`)),
      a.cause && h('p', {class: 'cause'}, list.length > 1 && [subjectOf(a), ': '], h('bdi', null, ours(a.cause))),
    ),
    h('span', {class: 'since'}, 'for ', lasting(a.since)),
  );
}

// alarmList lists the alarms. A brief list, which has at most that many entries, groups the alarms of one type.
export function alarmList({alarms: all, status, lost}, brief) {
  const most = brief || 200;
  if (!all) return h('p', {class: 'none'}, all === undefined ? 'Loading…' : 'Alarms are not available.');
  const unknown = (lost || !status.leader) && `The current alarms are unknown, because the cluster ${lost ? 'is unreachable' : 'has no leader'}.`;
  if (all.length === 0) return h('p', {class: 'none'}, unknown || 'No active alarms.');
  const groups = similar(
    all.toSorted((a, b) => worst.indexOf(a.severity) - worst.indexOf(b.severity) || (a.since < b.since ? 1 : -1)),
    (a) => (brief ? a.type : a.id),
  );
  return [
    unknown && h('p', {class: 'none'}, unknown, ' These are the last known ones.'),
    h('ul', {class: 'events'}, groups.slice(0, most).map(alarmItem)),
    groups.length > most && h('p', null, h('a', {href: '#events'}, `${groups.slice(most).flat().length} more`)),
  ];
}
