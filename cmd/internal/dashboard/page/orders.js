// What an operator may order. Each order says first what it will do, with the names of this cluster.

import {get, guestPath, hostPath, order, pause, Refusal} from './api.js';
import {h, say} from './dom.js';
import {listed, many, ours, sentence} from './words.js';
import {planned} from './consent.js';
import {ask} from './dialog.js';
import {whyNot} from './actions.js';
import {guestsOf} from './picture.js';
import {findGuest as find, findHost, known, look} from './store.js';

const waitEach = 2; // s, for which one request stays open until there is something new
const pollEach = 1000; // ms between two requests while the dialog is closed
const backupGrace = 15000; // ms for the cluster to choose a new backup host
const patience = 30000; // ms, for which hamgr may not answer while an order is followed

const stampOf = (p) => (p ? [p.generation, p.phase, p.primary, p.verdict.replica?.host, p.moving].join(' ') : 'none');

// warningOf returns what the API wants the operator to know before an action.
const warningOf = (action) => action?.warning && h('bdi', null, ours(sentence(action.warning)));

function connections(p) {
  if (p.phase === 'off') return 'It stays off, and no data is lost.';
  if (p.mode === 'restart') return 'No data is lost.';
  if (p.own_networks)
    return say`No data is lost, but connections through the host-local libvirt network ${p.own_networks} will be dropped.`;
  return 'No data or connections are lost.';
}

// each asks a question again whenever there is a new answer, until enough says so. hamgr may be restarted meanwhile. A browser has
// only six connections to a server, so an order without a dialog keeps none of them waiting.
async function each(path, closed, enough) {
  const glue = path.includes('?') ? '&' : '?';
  for (let since = '', silent = 0; ; ) {
    let answer;
    try {
      answer = await get(path + (since && `${glue}wait=${closed() ? 0 : waitEach}s&since=${encodeURIComponent(since)}`), 15000);
      [since, silent] = [answer.as_of, 0];
    } catch (e) {
      silent ||= Date.now();
      if (!e.away || Date.now() - silent > patience)
        throw new Refusal({message: `The request was accepted, but its result is unknown: ${e.message}`, advice: 'See the events.'});
      since = '';
    }
    if (answer && (await enough(answer))) return;
    if (!answer || closed()) await pause(pollEach);
  }
}

// hasOneCopy reports whether a guest is off, and lacks an up-to-date replica of its disks.
const hasOneCopy = (p) => p.phase === 'off' && Boolean(p.disks) && !p.spare?.complete;

// untilProtected tells how a guest that has moved gets its replica.
async function untilProtected(name, tell, closed) {
  const looking = 'Looking for a backup host…';
  tell('busy', looking);
  const end = (tone, text) => {
    tell(tone, text, true);
    return true;
  };
  let progress = Date.now();
  await each(guestPath(name), closed, (p) => {
    if (p.phase === 'protected') return end('good', say`${name} is protected, with its replica on ${p.backup}.`);
    if (p.phase === 'lost')
      throw new Refusal({
        message: `${name} is lost: ${ours(p.reason || '')}`,
        advice: 'Open the guest to see how to recover it.',
      });
    if (p.phase === 'off' && !p.disks) return end('quiet', say`${name} is off and will be protected when it starts.`);
    if (p.phase === 'off' && !hasOneCopy(p)) return end('good', say`${name} is off, with a complete replica on ${p.spare.node}.`);

    const exposed = p.phase === 'off' ? say`${name} has only one up-to-date copy` : say`${name} has no replica`;
    const host = p.backup || p.transfer?.host;
    if (p.transfer?.problem) return end('warn', [exposed, say`: the copy to ${host} has failed: ${ours(p.transfer.problem)}`]);
    if (host) progress = Date.now();
    else if (Date.now() - progress > backupGrace) return end('warn', [exposed, '. Open the guest to see why.']);
    tell('busy', host ? [exposed, say` until the copy to ${host} is complete…`] : looking, true);
    return false;
  });
}

// moveStopped moves a guest that is off. It has its own route, because a failover would start the guest.
async function moveStopped(name, to, tell, closed) {
  tell('busy', say`Copying ${name} to ${to}…`);
  const began = await order('POST', guestPath(name) + '/move?home', {to});
  await each(guestPath(name), closed, (p) => {
    if (p.generation < began.generation) return false; // This host may lag behind.
    if (p.primary === to) tell('quiet', say`${name} is now on ${to}.`, true);
    else if (!p.transfer?.move) throw new Refusal({message: `${name} stays on ${p.primary}.`, advice: 'See its events for the reason.'});
    else if (p.transfer.problem) tell('busy', say`Retrying the copy of ${name} to ${to}: ${ours(p.transfer.problem)}`, true);
    return p.primary === to;
  });
  await untilProtected(name, tell, closed);
}

export function moveGuest(name) {
  const work = planned(() => ({move: name, to: find(name)?.actions.move?.host}));
  const plan = () => {
    const p = find(name);
    const move = p?.actions.move;
    if (!move?.possible) return {title: say`Move ${name}`, no: whyNot(move)};
    return {
      title: say`Move ${name} to ${move.host}`,
      stamp: stampOf(p) + move.host,
      verb: 'Move guest',
      what: [say`${name} will move from ${p.primary} to ${move.host}.`, connections(p), warningOf(move)],
    };
  };
  const run = async (tell, closed) => {
    if (find(name).phase === 'off') return moveStopped(name, find(name).actions.move.host, tell, closed);
    const from = find(name).primary;
    tell('busy', say`Moving ${name} off ${from}…`);
    await order('POST', guestPath(name) + '/failover?home', work.request());
    await each(guestPath(name), closed, (p) => {
      if (p.phase === 'lost')
        throw new Refusal({
          message: `${name} was lost: ${ours(p.reason || '')}`,
          advice: 'Open the guest to see how to recover it.',
        });
      if (p.primary !== from && p.phase !== 'recovering') {
        tell('good', say`${name} is running on ${p.primary}.`, true);
        return true;
      }
      if (p.primary === from && !p.moving && p.needs_reboot)
        throw new Refusal({
          message: `${name} stays on ${from}, because it would be rebooted: ${ours(p.needs_reboot)}`,
          advice: 'Move the guest again to accept that.',
        });
      if (p.primary === from && !p.moving) {
        const refused = Object.entries(p.refused || {})
          .map(([host, why]) => `${host} rejected it: ${why}`)
          .join('; ');
        throw new Refusal({
          message: `${name} stays on ${from}: ${ours(refused) || 'the handover failed'}`,
          advice: `If ${from} is not responding, run hamgr failover --now to resume from the last checkpoint.`,
        });
      }
      return false;
    });
    await untilProtected(name, tell, closed);
  };
  ask(plan, run, work.lines);
}

const withdraw = (name) => order('DELETE', guestPath(name) + '/power');

// followPower waits for the outcome of a request to stop or reboot a guest, which its operating system may ignore.
async function followPower(name, request, verb, tell, closed) {
  const asked = say`${name} was asked to ${verb}.`;
  if (!request) return tell('quiet', [asked, ' The cluster cannot report the outcome.']);
  const cancel = () => withdraw(name).catch((e) => tell('bad', e.message));
  const button = h('button', {type: 'button', class: 'small withdraw', onclick: cancel}, 'Cancel the request');
  tell('busy', [asked, ' Waiting for it to respond… ', button]);
  const end = (tone, text) => {
    tell(tone, text, true);
    return true;
  };
  return each(guestPath(name), closed, (p) => {
    if (p.phase === 'lost') return end('bad', say`${name} is lost: ${ours(p.reason || '')}`);
    if (!p.power || new Date(p.power.time) < new Date(request.time)) return false; // This host may lag behind.
    if (p.power.time !== request.time) return end('warn', 'A later request has replaced this one.');
    if (p.power.abandoned) return end('warn', say`The request was abandoned: ${ours(p.power.abandoned)}`);
    if (!p.power.done) return false;
    return end('good', request.reboot ? say`${name} has rebooted.` : say`${name} has shut down.`);
  });
}

// powerGuest stops or reboots a guest. verb is Stop or Reboot.
export function powerGuest(name, verb) {
  const stop = verb === 'Stop';
  let force = false;
  const plan = () => {
    const p = find(name);
    const title = [verb, ...say` ${name}`];
    const no = whyNot(p?.actions[verb.toLowerCase()]);
    if (no) return {title, no};
    const box = h('input', {type: 'checkbox', id: 'force', checked: force, onchange: (e) => (force = e.target.checked)});
    return {
      title,
      stamp: p.primary,
      verb: `${verb} guest`,
      fields: h('label', null, box, ' Force it, and lose any unsaved data'),
      what: stop
        ? [say`${name} will shut down on ${p.primary}.`, 'It stays off until you start it again.']
        : [say`${name} will reboot on ${p.primary}.`, 'Its connections will be dropped.'],
    };
  };
  ask(plan, async (tell, closed) => {
    const p = await order('POST', `${guestPath(name)}/${verb.toLowerCase()}`, {force});
    if (stop && p.phase === 'off') return tell('good', say`${name} has shut down.`);
    return followPower(name, p.power, stop ? 'shut down' : 'reboot', tell, closed);
  });
}

// cancelPower withdraws a pending stop or reboot.
export function cancelPower(name) {
  const plan = () => {
    const p = find(name);
    const no = whyNot(p?.actions.cancel);
    if (no) return {title: say`Cancel the request for ${name}`, no};
    return {
      title: say`Cancel the ${p.verdict.pending} of ${name}`,
      stamp: p.power.time,
      verb: 'Withdraw request',
      what: [say`${name} will no longer be asked to ${p.verdict.pending}.`, 'A shutdown that has already begun continues.'],
    };
  };
  ask(plan, async (tell) => {
    await withdraw(name);
    tell('good', 'The request is no longer pending.');
  });
}

// startAction returns the action behind the Start button, which also offers the boot from a stale copy.
export const startAction = ({actions: {start, start_stale: stale}}) => (stale?.possible ? stale : start || stale);

// startGuest starts a guest that is off, lost or waiting for another one. It has the warnings of hamgr start.
export function startGuest(name) {
  let loseWrites = false;
  let shown = ''; // the stamp of the plan that loseWrites belongs to
  const plan = () => {
    const p = find(name);
    const title = say`Start ${name}`;
    const no = whyNot(p && startAction(p));
    if (no) return {title, no};
    const {start, start_stale: stale} = p.actions;
    const stamp = JSON.stringify([stampOf(p), start?.possible, start?.host, start?.warning, stale]);
    if (stamp !== shown) [shown, loseWrites] = [stamp, false]; // The host with the newest disks may be back.
    const box = h('input', {
      type: 'checkbox',
      id: 'lose-writes',
      required: !start?.possible,
      checked: loseWrites,
      onchange: (e) => (loseWrites = e.target.checked),
    });
    const what = start?.possible
      ? [start.host && say`${name} will start on ${start.host}, with all of its writes.`, warningOf(start)]
      : [start && h('bdi', null, whyNot({why: start.why}))]; // The checkbox replaces its advice.
    const fields = stale?.possible && h('label', null, box, ' Accept the loss: ', warningOf(stale));
    return {title, stamp, verb: 'Start guest', what, fields};
  };
  ask(plan, async (tell, closed) => {
    const began = await order('POST', guestPath(name) + '/failover', {lose_newer_writes: loseWrites});
    tell('busy', say`Starting ${name}…`);
    await each(guestPath(name), closed, (p) => {
      if (p.phase === 'recovering' || new Date(p.since) < new Date(began.since)) return false; // This host may lag behind.
      if (['lost', 'off'].includes(p.phase)) throw new Refusal({message: `${name} is ${p.phase}: ${ours(p.reason || '')}`});
      tell('good', say`${name} is running on ${p.primary}.`, true);
      return true;
    });
  });
}

export function unprotectGuest(name) {
  const plan = () => {
    const p = find(name);
    const title = say`Unprotect ${name}`;
    const action = p?.actions.unprotect;
    if (!action?.possible) return {title, no: whyNot(action)};
    const effect = {
      down: say`hamgr will stop trying to recover ${name}.`,
      'may-be-down': say`${name} may be down, and hamgr will not recover it.`,
      off: say`${name} is off and will not be protected when it starts.`,
    }[p.verdict.condition];
    return {
      title,
      stamp: stampOf(p) + action.warning,
      verb: 'Unprotect',
      what: [
        action.warning && h('strong', null, warningOf(action)),
        effect || say`${name} will keep running on ${p.primary}.`,
        p.verdict.replica && say`Its replica on ${p.verdict.replica.host} will be deleted.`,
        !effect && say`It will stop if ${p.primary} fails.`,
        p.shared_disks &&
          !p.copy_shared &&
          say`Its writes to ${p.shared_disks} will be merged into the shared images. Keep ${p.primary} running until that is done.`,
      ],
    };
  };
  ask(plan, async (tell) => {
    await order('DELETE', guestPath(name));
    tell('good', say`${name} is no longer protected.`);
  });
}

// The dialog shows these options, so a restored guest must not take them from its backup.
const explicit = ['mode', 'backup', 'overlay'];

// modeChoices has each mode's label, and then its effects.
const modeChoices = {
  buffer: [
    'Continue without a reboot (buffer mode)',
    'hamgr will continuously replicate it to a backup host.',
    'Its network latency will increase, because outgoing packets wait for the backup host.',
  ],
  restart: [
    'Reboot from its disks (restart mode)',
    'hamgr will continuously replicate its disks to a backup host.',
    'After a host failure, it will reboot there.',
  ],
  checkpoint: [
    'Continue from a checkpoint (checkpoint mode)',
    'hamgr will continuously replicate it to a backup host.',
    'A host failure may roll back work that its clients have seen.',
  ],
};

const agentPatience = 240000; // ms, because hamgr waits for the agent of a guest that has just started
const riskRow = 'risk: ';

// riskLine describes a risk, with a checkbox that accepts it.
function riskLine(row, chosen) {
  const code = row.name.slice(riskRow.length);
  const box = h('input', {
    type: 'checkbox',
    id: 'accept-' + code,
    required: true,
    checked: chosen.accept.has(code),
    onchange: (e) => (e.target.checked ? chosen.accept.add(code) : chosen.accept.delete(code)),
  });
  const remedy = h('bdi', {class: 'advice'}, ours(row.remedy || row.advice));
  return {
    tone: 'warn',
    harmful: true,
    text: [h('strong', null, 'Needs your consent: '), h('bdi', null, ours(row.detail)), remedy, h('label', null, box, ' Accept this risk')],
  };
}

// requestProtection sends the choices of the dialog.
async function requestProtection(name, chosen) {
  const request = {
    domain: name,
    mode: chosen.mode,
    explicit,
    ...(chosen.backup && {backup: chosen.backup}),
    ...(chosen.overlay && {overlay: true}),
    ...(chosen.accept.size > 0 && {accept: [...chosen.accept]}),
  };
  try {
    return await order('POST', '/v1/protections', request, agentPatience);
  } catch (e) {
    if (e.accept) e.advice = `${e.remedy || e.advice}; or open this dialog again, and accept each risk`;
    throw e;
  }
}

// protectFields returns the choices of the dialog. changed is called after each, because the checks depend on them.
function protectFields(hosts, chosen, changed) {
  const pick = (field) => (e) => {
    chosen[field] = e.target.value;
    chosen.settled = true;
    chosen.accept.clear();
    changed();
  };
  const option =
    (field) =>
    ([value, text]) =>
      h('option', {value, selected: chosen[field] === value}, text);
  const modes = [...chosen.modes].map((mode) => [mode, modeChoices[mode][0]]);
  const shares = [
    ['', 'Keep writing to them'],
    ['yes', 'Write to overlays (the images become outdated)'],
  ];
  const backups = [['', 'Automatic'], ...hosts.map((n) => [n, `${n} only`])];
  return h(
    'div',
    {class: 'fields'},
    h(
      'label',
      null,
      'After a host failure ',
      h('select', {id: 'mode', onchange: pick('mode')}, modes.map(option('mode'))),
    ),
    h(
      'label',
      null,
      'Backup host ',
      h('select', {id: 'backup', onchange: pick('backup')}, backups.map(option('backup'))),
    ),
    h(
      'label',
      null,
      'Images on shared storage ',
      h('select', {id: 'overlay', onchange: pick('overlay')}, shares.map(option('overlay'))),
    ),
  );
}

export function protectGuest(name) {
  const chosen = {backup: '', mode: 'buffer', overlay: '', accept: new Set(), modes: new Set(['buffer', 'restart'])};
  let hosts = [];
  // preselect takes the choices from a restored guest's backup. Once they are settled, only the operator changes them.
  const preselect = (saved) => {
    chosen.settled = true;
    if (Object.hasOwn(modeChoices, saved.mode)) chosen.mode = saved.mode;
    if (hosts.includes(saved.backup)) chosen.backup = saved.backup;
    if (saved.overlay) chosen.overlay = 'yes';
    chosen.modes.add(chosen.mode);
  };
  const findOut = async (redraw) => {
    const {lines, restored} = await checked(name, chosen);
    if (!restored || chosen.settled) return lines;
    preselect(restored);
    redraw();
    return findOut(redraw);
  };
  const plan = (changed) => {
    const g = (known.guests || []).find((x) => x.domain === name);
    const title = say`Protect ${name}`;
    const action = !find(name) && g && findHost(g.node)?.actions?.protect;
    if (!action?.possible) return {title, no: whyNot(action)};
    hosts = action.hosts || [];
    return {
      title,
      stamp: g.node,
      verb: 'Protect',
      fields: protectFields(hosts, chosen, changed),
      what: [say`${name} will keep running on ${g.node}.`, ...modeChoices[chosen.mode].slice(1)],
    };
  };
  ask(
    plan,
    async (tell, closed) => {
      tell('busy', 'Checking requirements…');
      const began = await requestProtection(name, chosen);
      tell('good', 'The guest can be protected.', true);
      if (began.restored) tell('quiet', say`${name} keeps the other options from its backup.`);
      if (began.unbuffered)
        tell('warn', say`It sends ${began.unbuffered.join(', ')} without waiting for its replica, so a failover may repeat those packets.`);
      if (began.warning) tell('warn', h('bdi', null, ours(began.warning)));
      await firstCopy(began, tell, closed);
    },
    findOut,
  );
}

// checked says what keeps a guest from being protected as chosen, and what would make it slow. restored has the options
// from its backup, if any.
async function checked(name, chosen) {
  try {
    const options = `&explicit=${explicit}&mode=${chosen.mode}` + (chosen.overlay && '&overlay');
    const all = await get('/v1/check?domain=' + encodeURIComponent(name) + options, agentPatience);
    const text = (r) => [h('bdi', null, ours(r.detail || r.name)), r.advice && h('bdi', {class: 'advice'}, ours(r.advice))];
    const failed = all.filter((r) => !r.ok);
    const isRisk = (r) => r.name.startsWith(riskRow);
    const lines = [
      ...failed.filter((r) => !isRisk(r)).map((r) => ({tone: 'bad', refused: true, text: text(r)})),
      ...failed.filter(isRisk).map((r) => riskLine(r, chosen)),
      ...all.filter((r) => r.ok && r.advice).map((r) => ({tone: 'quiet', text: ['Note: ', text(r)]})),
    ];
    if (lines.length === 0) lines.push({tone: 'good', text: 'All checks passed.'});
    const {restored, detail} = all.find((r) => r.restored) || {};
    if (restored) lines.unshift({tone: 'quiet', harmful: true, text: sentence(detail)});
    return {lines, restored};
  } catch (e) {
    return {lines: {tone: e.code === 'forbidden' ? 'bad' : 'quiet', text: [e.message, h('span', {class: 'advice'}, e.advice)]}};
  }
}

// firstCopy follows a copy. One that fails, with no other host to try, ends the protection, so that nothing half-done stays.
async function firstCopy(began, tell, closed) {
  const name = began.domain;
  let next = null;
  const copying = say`Copying ${name} to ${began.backup || 'a backup host'}`;
  tell('busy', [...copying, '…']);
  await each(
    `${guestPath(name)}/copy?generation=${began.generation}&backup=${encodeURIComponent(began.backup || '')}`,
    closed,
    async (c) => {
      if (c.state === 'copying') tell('busy', [...copying, `: ${c.percent}%`], true);
      if (c.state === 'protected')
        tell('good', say`${name} is protected, with its replica on ${c.guest.backup}.`, true);
      if (c.state === 'lost')
        throw new Refusal({message: `${name} was lost before it was protected: ${ours(c.cause || '')}`});
      if (c.state === 'next') {
        tell('warn', h('bdi', null, `The copy to ${began.backup} failed: ${ours(c.cause || '')}`), true);
        next = c.guest;
      }
      if (c.state === 'failed') {
        await order('DELETE', guestPath(name));
        throw new Refusal({
          message: `Cannot replicate ${name} to ${began.backup}: ${ours(c.cause || '')}`,
          advice: `The guest is still running, unprotected. Run hamgr check on ${began.backup} for details.`,
        });
      }
      return c.state !== 'copying';
    },
  );
  if (next) await firstCopy(next, tell, closed);
}

// untilReplicated follows the guests that a drain has affected, until they are protected or no host takes their replicas.
async function untilReplicated(names, tell) {
  let shown = false;
  for (let progress = Date.now(); ; await pause(pollEach)) {
    if (!shown) await look(); // From then on, the page's own requests are frequent enough.
    const pending = known.status.protections.filter(
      (p) => names.has(p.domain) && (hasOneCopy(p) || !['protected', 'off'].includes(p.phase)),
    );
    const list = listed(pending.map((p) => say`${p.domain}`));
    const advances = (p) => ['syncing', 'recovering'].includes(p.phase) || (p.transfer && !p.transfer.problem);
    if (!known.lost && pending.length === 0) return tell('good', 'All affected guests are protected again.', shown);
    if (!known.lost && pending.some(advances)) progress = Date.now();
    if (Date.now() - progress > backupGrace)
      return tell('warn', known.lost ? known.lost.error.message : ['Not protected now: ', ...list, '.'], shown);
    tell('busy', ['Waiting for new replicas: ', ...list, '.'], shown);
    shown = true;
  }
}

export function drainHost(name) {
  const work = planned(() => ({drain: name}));
  const plan = () => {
    const title = say`Drain ${name}`;
    const action = findHost(name)?.actions?.drain;
    if (!action?.possible) return {title, no: whyNot(action)};
    const stay = guestsOf(known).filter((g) => g.at === name && !g.p.phase);
    const affected = known.status.protections.filter((p) => [p.primary, p.verdict.replica?.host].includes(name));
    return {
      title,
      verb: 'Drain host',
      stamp: affected.map((p) => p.domain + stampOf(p)).join(),
      what: [
        warningOf(action),
        stay.length > 0 && [
          many(stay.length, 'unprotected guest'),
          ' will stay on the host: ',
          ...listed(stay.map((g) => say`${g.name}`)),
          '.',
        ],
        say`${name} will receive no guests or replicas until you undrain it.`,
      ],
    };
  };
  const run = async (tell, closed) => {
    const affected = known.status.protections
      .filter((p) => p.phase !== 'lost' && [p.primary, p.verdict.replica?.host].includes(name))
      .map((p) => p.domain);
    await order('POST', hostPath(name) + '/drain', work.request());
    tell('busy', say`Draining ${name}…`);
    await each(hostPath(name) + '/drain', closed, (d) => {
      if (d.in_service && !d.empty) throw new Refusal({message: `The drain of ${name} was cancelled.`});
      if (d.empty && d.stopped) tell('good', say`${name} is drained, but still holds ${d.stopped.join(', ')}.`, true);
      else if (d.empty) tell('good', say`${name} is drained: no protected guests or replicas remain.`, true);
      else {
        const left = listed(d.left.map((text) => [h('bdi', null, text)]));
        const reasons = (d.stays || []).slice(0, 8).map((why) => h('bdi', {class: 'advice'}, ours(why)));
        tell('busy', ['Remaining: ', ...left, '.', ...reasons], true);
      }
      return d.empty;
    });
    if (affected.length > 0) await untilReplicated(new Set(affected), tell);
  };
  ask(plan, run, work.lines);
}

export function undrainHost(name) {
  const action = () => findHost(name)?.actions?.undrain;
  const plan = () => ({
    title: say`Undrain ${name}`,
    no: whyNot(action()),
    verb: 'Undrain host',
    stamp: action()?.warning,
    what: [
      warningOf(action()) || say`${name} will accept guests and replicas again.`,
      'Guests do not move back automatically. Run hamgr balance to move them.',
    ],
  });
  ask(plan, async (tell) => {
    const warning = warningOf(action());
    await order('POST', hostPath(name) + '/undrain');
    if (warning) tell('warn', [say`${name} is no longer drained. `, warning]);
    else tell('good', say`${name} is back in service.`);
  });
}
