// The cluster's decisions and its alarms, in whole words.

import {h, say} from './dom.js';
import {lasting, ours, shape, when} from './words.js';
import {toGuest, toHost} from './routes.js';

const guest = (e) => toGuest(e.domain);
const node = (e) => e.node ? toHost(e.node) : 'a host';
const target = (e) => e.target ? toHost(e.target) : 'another host';
const group = (e) => h('bdi', null, e.domain);

// planned says of a failover that somebody wanted it.
const planned = (e) => e.kind === 'failover' && /^handed over by /.test(e.cause);

// told has each kind of event with its tone and its sentence.
const told = {
  'register-node': ['', (e) => say`hamgr has started on ${node(e)}.`],
  protect: ['', (e) => e.target ? say`${guest(e)} is to be protected: ${target(e)} gets its replica.` : say`${guest(e)} is to be protected.`],
  unprotect: ['', (e) => e.guest_ended ? say`${guest(e)} is gone, and is no longer protected.` : say`${guest(e)} is no longer protected.`],
  'assign-backup': ['', (e) => say`${target(e)} gets the replica of ${guest(e)}.`],
  protected: ['good', (e) => say`${guest(e)} is protected: ${target(e)} has its replica.`],
  solo: ['warn', (e) => say`${guest(e)} has lost its replica on ${node(e)}.`],
  failover: ['warn', (e) => planned(e) ? say`${guest(e)} has moved from ${node(e)} to ${target(e)}.` : say`${guest(e)} continues on ${target(e)}; it ran on ${node(e)}.`],
  restored: ['good', (e) => say`${guest(e)} runs on ${node(e)}.`],
  lost: ['bad', (e) => say`${guest(e)} is lost; it ran on ${node(e)}.`],
  'given-back': ['warn', (e) => say`${guest(e)} continues with its copy on ${target(e)}, as ${node(e)} could not run it.`],
  restart: ['warn', (e) => say`${guest(e)} is started anew on ${target(e)}, without its memory.`],
  'shut-down': ['', (e) => say`${guest(e)} is off. It is protected again when it starts.`],
  start: ['', (e) => say`${guest(e)} is to be started on ${node(e)}.`],
  started: ['', (e) => say`${guest(e)} was started on ${node(e)}.`],
  'move-to': ['', (e) => say`${guest(e)} is to move from ${node(e)} to ${target(e)}, which gets its replica first.`],
  reset: ['warn', (e) => say`${guest(e)} is reset, as it does not answer its probe.`],
  'older-copy': ['warn', (e) => say`${guest(e)} is booted on ${target(e)} from a copy of its disks.`],
  'older-copy-found': ['warn', (e) => say`${node(e)} has disks from which ${guest(e)} can be started.`],
  'older-copy-gone': ['warn', (e) => say`${node(e)} has given up its stale copy of ${guest(e)}'s disks.`],
  move: ['', (e) => say`${guest(e)} moves from ${node(e)} to ${target(e)}.`],
  'move-failed': ['warn', (e) => say`${guest(e)} stays on ${node(e)}: it could not be moved.`],
  'state-restored': ['', () => 'The protections of a saved state are in force again.'],
  trouble: ['warn', (e) => say`${guest(e)} has a fault of its own.`],
  'probe-failed': ['warn', (e) => say`The service of ${guest(e)} does not answer.`],
  'probe-passed': ['good', (e) => say`The service of ${guest(e)} answers again.`],
  'rehearsal-passed': ['good', (e) => say`The replica of ${guest(e)} on ${target(e)} has passed its rehearsal.`],
  'rehearsal-failed': ['warn', (e) => say`The replica of ${guest(e)} on ${target(e)} has failed its rehearsal.`],
  together: ['warn', (e) => say`${guest(e)} is not apart from the others of its group.`],
  apart: ['good', (e) => say`${guest(e)} is apart from the others of its group again.`],
  degraded: ['warn', (e) => say`${guest(e)} is protected less well than it was ordered.`],
  'fully-protected': ['good', (e) => say`${guest(e)} is protected as it was ordered again.`],
  suspended: ['warn', (e) => say`${guest(e)} was paused by its user.`],
  resumed: ['', (e) => say`${guest(e)} runs again.`],
  'copy-found': ['warn', (e) => say`Another copy of ${guest(e)} runs on ${node(e)}, isolated from the network.`],
  'copy-gone': ['good', (e) => say`The other copy of ${guest(e)} on ${node(e)} has ended.`],
  'older-disks': ['warn', (e) => say`${guest(e)} goes back in time, or will at its next start: its definition names other disks than its newest.`],
  'newest-disks': ['good', (e) => say`${guest(e)} has its newest disks.`],
  'host-booted': ['', (e) => say`${node(e)} has booted, and ${guest(e)} does not run.`],
  drain: ['', (e) => say`${node(e)} is to be emptied.`],
  undrain: ['', (e) => say`${node(e)} is back in service.`],
  'node-joined': ['', (e) => say`${node(e)} has joined the cluster.`],
  'node-removed': ['', (e) => say`${h('bdi', null, e.node || '')} was removed from the cluster.`],
  'host-reported': ['warn', (e) => say`A monitor says that ${node(e)} fails.`],
  'report-over': ['good', (e) => say`A monitor says that ${node(e)} is well again.`],
  'user-added': ['', (e) => say`The user ${e.node || ''} may use hamgr from elsewhere.`],
  'user-removed': ['', (e) => say`The user ${e.node || ''} is refused from now on.`],
  'manager-added': ['', (e) => say`${node(e)} is a manager now.`],
  'manager-removed': ['', (e) => say`${node(e)} is no longer a manager.`],
  'witness-silent': ['warn', (e) => say`The witness ${node(e)} does not answer.`],
  'witness-heard': ['good', (e) => say`The witness ${node(e)} answers again.`],
  'mode-wanted': ['', (e) => say`${guest(e)} is to have the mode ${e.target || ''}.`],
  mode: ['', (e) => say`${guest(e)} has the mode ${e.target || ''}.`],
  changed: ['', (e) => say`${guest(e)} has other options.`],
  'scale-created': ['', (e) => say`The scale group ${group(e)} was created.`],
  'scale-ordered': ['', (e) => say`Other members of ${group(e)} are to serve.`],
  'scale-split': ['', (e) => say`New flows of ${group(e)} go where they are to go.`],
  'scale-started': ['', (e) => say`${e.target || 'A member'} of ${group(e)} runs.`],
  'scale-stopped': ['', (e) => say`${e.target || 'A member'} of ${group(e)} is off, as was ordered.`],
  'scale-lost': ['warn', (e) => say`${e.target || 'A member'} of ${group(e)} is gone; the others get its new flows.`],
  'scale-member': ['', (e) => say`${e.target || 'A member'} of ${group(e)} is to be started or shut down.`],
  'scale-drained': ['', (e) => say`${e.target || 'A member'} of ${group(e)} has no old flows left.`],
  'scale-announced': ['', (e) => say`The network knows who serves in ${group(e)}.`],
  'scale-busy': ['', (e) => say`The load of ${e.target || 'a member'} of ${group(e)} has changed.`],
  'scale-grown': ['', (e) => say`One member more of ${group(e)} is to serve.`],
  'scale-shrunk': ['', (e) => say`One member less of ${group(e)} is to serve.`],
  'scale-removed': ['', (e) => say`The scale group ${group(e)} has ended.`],
};

export const kinds = Object.keys(told);

function sentence(e) {
  const [, text] = told[e.kind] || ['', () => say`${e.kind}: ${e.domain || e.node || ''}`];
  return text(e);
}

const tone = (e) => planned(e) ? '' : told[e.kind] && told[e.kind][0];

export function eventList(events, most) {
  if (events.length === 0) return h('p', {class: 'none'}, 'Nothing has happened yet.');
  return h('ol', {class: 'events'}, events.slice(0, most).map((e) => h('li', {key: e.index},
    h('span', {class: 'mark'}, tone(e) && shape(tone(e))),
    h('div', null, h('p', null, sentence(e)), e.cause && h('p', {class: 'cause'}, h('bdi', null, ours(e.cause)))),
    when(e.time))));
}

const severe = {CRITICAL: 'bad', MAJOR: 'warn', MINOR: 'warn', WARNING: 'warn'};

const types = {
  'compute.host.down': 'the host is down',
  'hamgr.protection.solo': 'it has no replica',
  'hamgr.protection.lost': 'it is lost',
  'hamgr.protection.degraded': 'it is protected less well than ordered',
  'hamgr.protection.together': 'it is not apart from others of its group',
  'hamgr.guest.service': 'its service does not answer',
  'hamgr.guest.copy': 'another copy of it runs',
  'hamgr.guest.older-disks': 'it goes back in time, or will at its next start',
  'hamgr.witness': 'the witness does not answer',
  'hamgr.host.away': 'it does not answer',
  'hamgr.host.needed': 'protected guests would not survive its failure',
  'hamgr.host.room': 'after its failure, no host would have memory for the new replicas',
  'hamgr.protection.rehearsal': 'its replica has failed a rehearsal',
  'hamgr.host.network': 'other hosts do not reach it as they should',
  'hamgr.host.reported': 'a monitor says that the host fails',
  'hamgr.scale.member': 'a member of the group is gone',
};

// wrong is what an alarm means.
export const wrong = (type) => types[type] || type;

const worst = ['CRITICAL', 'MAJOR', 'MINOR', 'WARNING'];

export function alarmList(all, most = 200) {
  if (!all) return h('p', {class: 'none'}, 'The alarms are not known now.');
  if (all.length === 0) return h('p', {class: 'none'}, 'There are none.');
  const alarms = all.toSorted((a, b) => worst.indexOf(a.severity) - worst.indexOf(b.severity) || (a.since < b.since ? 1 : -1));
  return [h('ul', {class: 'events'}, alarms.slice(0, most).map((a) => h('li', {key: a.id},
    h('span', {class: 'mark'}, shape(severe[a.severity] || 'quiet')),
    h('div', null,
      h('p', null, a.guest ? toGuest(a.guest) : a.host && toHost(a.host), ': ', wrong(a.type), h('span', {class: 'severity'}, ` (${a.severity.toLowerCase()})`)),
      a.cause && h('p', {class: 'cause'}, h('bdi', null, ours(a.cause)))),
    h('span', {class: 'since'}, 'for ', lasting(a.since))))),
  all.length > most && h('p', null, h('a', {href: '#events'}, `${all.length - most} more`))];
}
