// Why an action cannot work now. Each function returns a sentence, or a falsy value if the action may work. The rules follow the
// refusals of the API, as far as the status shows their causes. A host in the state "unknown" is no obstacle.

import {h, say} from './dom.js';
import {hostState} from './words.js';
import {known} from './store.js';

const node = (name) => known.status.nodes.find((n) => n.name === name);

// isDown reports whether hamgr on a host receives no requests.
export const isDown = (name) => ['silent', 'process-down', 'deaf'].includes(node(name)?.state);

// isUnavailable is also true for a host that only the second network reaches, because no guest may be sent there.
const isUnavailable = (name) => isDown(name) || node(name)?.state === 'second-path';

const unavailable = (role, name) => [role, ...say`, ${name}, is unavailable (${hostState(node(name)).word}).`];

// whyNoAction applies to every action.
export function whyNoAction() {
  if (known.status.read_only) return 'You have read-only access.';
  if (known.lost) return 'Nothing can be changed while the cluster is unreachable.';
  return !known.status.leader && 'Nothing can be changed until the cluster has a leader.';
}

export const whyHostIsDown = (p) => isDown(p.primary) && unavailable('Its host', p.primary);

export const whyNoMove = (p) => whyHostIsDown(p) || (isUnavailable(p.backup) && unavailable('Its backup host', p.backup));

// startOptions returns the host that would boot a guest with all of its writes, and whether a stale copy could be booted.
export function startOptions(p) {
  const {node: spare, complete, not_booted: notBooted} = p.spare || {};
  const usable = Boolean(spare) && spare !== p.primary && !isUnavailable(spare);
  const stale = usable && !complete && !notBooted;
  if (p.phase === 'lost') {
    if (notBooted && spare !== p.primary) return {host: usable && spare};
    return {host: !isDown(p.primary) && !p.former && p.primary, stale};
  }
  if (!isDown(p.primary)) return {host: p.primary};
  // A host that is still up may have started the guest.
  return node(p.primary).state === 'silent' ? {host: usable && complete && spare, stale} : {};
}

export function whyNoStart(p) {
  if (!['off', 'lost'].includes(p.phase)) return false; // It only waits for another guest.
  const {host, stale} = startOptions(p);
  if (host || stale) return false;
  if (p.spare?.not_booted && isUnavailable(p.spare.node)) return unavailable('The host with its newest disks', p.spare.node);
  return whyNoCurrentDisks(p);
}

// whyNoCurrentDisks says why a guest cannot be started with all of its writes.
export function whyNoCurrentDisks(p) {
  if (!isDown(p.primary)) return say`${p.primary} and ${p.former} have not determined yet which copy of ${p.domain} continues.`;
  return node(p.primary).state === 'process-down'
    ? say`The newest disks of ${p.domain} are on ${p.primary}. Start hamgr on that host to start the guest without data loss.`
    : say`The newest disks of ${p.domain} are on ${p.primary}, which is unreachable. Bring that host back to start it without data loss.`;
}

export function whyNoUnprotect(p) {
  const force = (why) => [why, ...say` To unprotect it anyway, run hamgr unprotect --force ${p.domain}.`];
  const dead = isDown(p.primary) && p.wait?.code !== 'not-declared-dead';
  const awaitsFailover = p.phase === 'protected' || (p.phase === 'recovering' && p.wait?.code === 'dependency');
  if (dead && awaitsFailover) return force(say`The replica on ${p.backup} may be its only copy.`);
  if (p.diverged?.length) return force('It has a second copy with different writes.');
  const spare = p.spare?.node;
  if (!spare || spare === p.former || p.phase === 'recovering') return false;
  return (dead || p.spare.not_booted) && force(say`The copy on ${spare} may be its only usable one.`);
}

// backupHosts returns the hosts that may take the replica of a guest that runs on the given host.
export const backupHosts = (primary) =>
  known.status.nodes
    .filter((n) => !n.witness && !n.drained && !n.leaving && n.name !== primary && !isDown(n.name))
    .map((n) => n.name);

export const whyNoProtect = (p) =>
  whyHostIsDown(p) || (backupHosts(p.primary).length === 0 && 'No other host is in service to take its replica.');

const textOf = (part) => (typeof part === 'string' ? part : (part.children || part).map(textOf).join(''));

// actionBar returns the buttons for a list of {id, label, main, run, no}. An action with an obstacle is disabled, and each obstacle
// is shown once.
export function actionBar(list) {
  const reasons = new Map();
  const buttons = list.filter(Boolean).map(({id, label, main, run, no}) => {
    const why = whyNoAction() || no;
    if (why && !reasons.has(textOf(why))) reasons.set(textOf(why), {id: 'why-' + id, why});
    const described = why && reasons.get(textOf(why)).id;
    const props = {type: 'button', id, class: main && !why && 'main', disabled: Boolean(why), onclick: run};
    return h('button', {...props, 'aria-describedby': described || null}, label);
  });
  return [
    h('div', {class: 'orders'}, buttons),
    [...reasons.values()].map(({id, why}) => h('p', {id, class: 'obstacle none'}, why)),
  ];
}
