// What an operator may order. Each order says first what it will do, with the names of this cluster.

import {get, guestPath, hostPath, order, pause, Refusal} from './api.js';
import {h, say} from './dom.js';
import {many, ours} from './words.js';
import {ask} from './dialog.js';
import {guestsOf} from './picture.js';
import {known} from './store.js';

const waitEach = 20; // s, for which one request stays open until there is something new
const patience = 30000; // ms, for which hamgr may not answer while an order is followed

const find = (name) => known.status.protections.find((p) => p.domain === name);
const stampOf = (p) => p ? [p.generation, p.phase, p.primary, p.backup, p.moving].join(' ') : 'none';

// nextBackup is which host would probably get the replica of a guest that has moved: the one with the fewest.
function nextBackup(p) {
  if (p.pinned_backup) return say`Afterwards ${p.primary} gets its replica.`;
  const count = (host) => known.status.protections.filter((x) => x.backup === host && x !== p).length;
  const fit = known.status.nodes.filter((n) => n.state === 'alive' && !n.drained && !n.leaving && !n.witness && n.name !== p.backup);
  if (fit.length === 0) return say`No other host can take its replica afterwards: it would not survive the loss of ${p.backup}.`;
  fit.sort((a, b) => count(a.name) - count(b.name) || (a.name < b.name ? -1 : 1));
  return fit.length === 1 ? say`Afterwards ${fit[0].name} gets its replica.` : say`Afterwards another host gets its replica, probably ${fit[0].name}.`;
}

function connections(p) {
  if (p.mode === 'restart') return 'It keeps its connections if QEMU can migrate it while it runs. Else it is rebooted there.';
  if (p.own_networks) return say`It loses nothing, but its connections through libvirt's network ${p.own_networks} end: each host routes there by itself.`;
  return 'It loses nothing, and keeps its connections.';
}

// each asks a question again whenever there is a new answer, until enough says so. hamgr may be restarted meanwhile.
async function each(path, closed, enough) {
  let since = '';
  for (let silent = 0; !closed();) {
    try {
      const glue = path.includes('?') ? '&' : '?';
      const answer = await get(path + (since ? `${glue}wait=${waitEach}s&since=${encodeURIComponent(since)}` : ''), (waitEach + 10) * 1000);
      [since, silent] = [answer.as_of, 0];
      if (await enough(answer)) return;
    } catch (e) {
      silent ||= Date.now();
      if (!e.away || Date.now() - silent > patience) throw e;
      since = '';
      await pause(1000);
    }
  }
}

// untilProtected tells how a guest gets its replica.
async function untilProtected(name, tell, closed) {
  let backup = null;
  await each(guestPath(name), closed, (p) => {
    if (p.phase === 'protected') {
      tell('good', say`${p.backup} has its replica: ${name} is protected.`, backup !== null);
      return true;
    }
    if (p.phase === 'off') {
      tell('quiet', say`${name} is off. It is protected when it starts.`, backup !== null);
      return true;
    }
    if (p.phase === 'lost') throw new Refusal({message: `${name} is lost: ${ours(p.reason || '')}`, advice: 'Its page says what happens next.'});
    const text = p.backup ? say`${p.backup} gets its replica.` : 'hamgr is looking for a host that can keep its replica.';
    tell('busy', text, backup !== null);
    backup = p.backup || '';
    return false;
  });
}

export function moveGuest(name) {
  const plan = () => {
    const p = find(name);
    if (!p || p.phase !== 'protected') return {title: say`Move ${name}`, what: [], stamp: stampOf(p), no: 'It cannot move now: no host has a complete replica of it. Wait until it is protected.'};
    return {title: say`Move ${name} to ${p.backup}`, stamp: stampOf(p), verb: say`Move it to ${p.backup}`, what: [say`${name} moves from ${p.primary} to ${p.backup}.`, connections(p), nextBackup(p)]};
  };
  ask(plan, async (tell, closed) => {
    const from = find(name).primary;
    tell('busy', say`${from} hands ${name} over.`);
    await order('POST', guestPath(name) + '/failover?home', {});
    await each(guestPath(name), closed, (p) => {
      if (p.phase === 'lost') throw new Refusal({message: `${name} was lost: ${ours(p.reason || '')}`, advice: 'Its page says what happens next.'});
      if (p.primary !== from && p.phase !== 'recovering') {
        tell('good', say`${name} runs on ${p.primary}.`, true);
        return true;
      }
      if (p.primary === from && !p.moving) {
        const refused = Object.entries(p.refused || {}).map(([host, why]) => `${host} could not take it: ${why}`).join('; ');
        throw new Refusal({message: `${name} stays on ${from}` + (refused ? `: ${ours(refused)}` : ', which could not hand it over'), advice: `If ${from} does not answer, hamgr failover --now does not wait for it, and continues from the last checkpoint.`});
      }
      return false;
    });
    await untilProtected(name, tell, closed);
  });
}

export function unprotectGuest(name) {
  const plan = () => {
    const p = find(name);
    if (!p) return {title: say`Stop protecting ${name}`, what: [], stamp: 'none', no: 'It is no longer protected.'};
    return {title: say`Stop protecting ${name}`, stamp: stampOf(p), verb: 'Stop protecting it', what: [
      p.phase === 'lost' ? say`${name} is lost, and hamgr no longer tries to recover it.` : p.phase === 'off' ? say`${name} is off, and is not protected when it starts.` : say`${name} keeps running on ${p.primary}.`,
      p.backup && say`Its replica on ${p.backup} is deleted.`,
      say`If ${p.primary} dies, ${name} dies with it.`,
      p.shared_disks && !p.copy_shared && say`What it has written to ${p.shared_disks} is merged into the shared images. Until that is done, it needs ${p.primary}.`,
    ]};
  };
  ask(plan, async (tell) => {
    await order('DELETE', guestPath(name));
    tell('good', say`${name} is no longer protected. It keeps running.`);
  });
}

const chosen = {backup: '', mode: ''};

function protectFields(hosts) {
  const pick = (field) => (e) => { chosen[field] = e.target.value; };
  const option = (field) => ([value, text]) => h('option', {value, selected: chosen[field] === value}, text);
  return h('div', {class: 'fields'},
    h('label', null, 'After the loss of its host ', h('select', {id: 'mode', onchange: pick('mode')}, [['', 'it continues where it was'], ['restart', 'it is booted from its disks']].map(option('mode')))),
    h('label', null, 'Its replica is kept by ', h('select', {id: 'backup', onchange: pick('backup')}, [['', 'a host that hamgr chooses'], ...hosts.map((n) => [n, `${n} only`])].map(option('backup')))));
}

export function protectGuest(name) {
  Object.assign(chosen, {backup: '', mode: ''});
  const plan = () => {
    const g = (known.guests || []).find((x) => x.domain === name);
    const p = find(name);
    if (p || !g) return {title: say`Protect ${name}`, what: [], stamp: stampOf(p), no: p ? 'It is protected already.' : 'No host runs it.'};
    const hosts = known.status.nodes.filter((n) => !n.witness && !n.drained && !n.leaving && n.name !== g.node).map((n) => n.name);
    return {title: say`Protect ${name}`, stamp: g.node, verb: 'Protect it', fields: protectFields(hosts), what: [
      say`${name} keeps running on ${g.node}.`,
      'hamgr copies its memory and its disks to another host, and from then on whatever changes.',
      'Its answers leave the host some milliseconds later from then on.',
    ]};
  };
  ask(plan, async (tell, closed) => {
    tell('busy', 'hamgr checks whether that can be done.');
    const began = await order('POST', '/v1/protections', {domain: name, ...(chosen.backup && {backup: chosen.backup}), ...(chosen.mode && {mode: chosen.mode})});
    tell('good', 'It can be protected.', true);
    if (began.warning) tell('warn', h('bdi', null, ours(began.warning)));
    await firstCopy(began, tell, closed);
  }, () => checked(name));
}

// checked says what keeps a guest from being protected, and what would make it slow.
async function checked(name) {
  try {
    const rows = (await get('/v1/check?domain=' + encodeURIComponent(name), 40000)).filter((r) => !r.ok || r.advice);
    if (rows.length === 0) return {tone: 'good', text: 'Nothing stands in the way.'};
    return rows.map((r) => ({tone: r.ok ? 'warn' : 'bad', text: [h('bdi', null, ours(r.detail || r.name)), r.advice && h('bdi', {class: 'advice'}, ours(r.advice))]}));
  } catch (e) {
    return {tone: e.code === 'forbidden' ? 'bad' : 'quiet', text: [e.message, h('span', {class: 'advice'}, e.advice)]};
  }
}

// firstCopy follows a copy. One that fails, with no other host to try, ends the protection, so that nothing half-done stays.
async function firstCopy(began, tell, closed) {
  const name = began.domain;
  let next = null;
  tell('busy', say`${began.backup || 'Another host'} gets its replica.`);
  await each(`${guestPath(name)}/copy?generation=${began.generation}&backup=${encodeURIComponent(began.backup || '')}`, closed, async (c) => {
    if (c.state === 'copying') tell('busy', [...say`${began.backup || 'Another host'} gets its replica`, `: ${c.percent} %`], true);
    if (c.state === 'protected') tell('good', say`${name} is protected: ${c.guest.backup} has its replica.`, true);
    if (c.state === 'lost') throw new Refusal({message: `${name} was lost before it was protected: ${ours(c.cause || '')}`});
    if (c.state === 'next') {
      tell('warn', h('bdi', null, `The copy to ${began.backup} failed: ${ours(c.cause || '')}`), true);
      next = c.guest;
    }
    if (c.state === 'failed') {
      await order('DELETE', guestPath(name));
      throw new Refusal({message: `${name} could not be protected by ${began.backup}: ${ours(c.cause || '')}`, advice: `It keeps running, unprotected. hamgr check on ${began.backup} may say more.`});
    }
    return c.state !== 'copying';
  });
  if (next) await firstCopy(next, tell, closed);
}

const listed = (guests) => guests.slice(0, 8).flatMap((text, i) => [i > 0 && '; ', ...text]).concat(guests.length > 8 && ` and ${guests.length - 8} more`).filter(Boolean);

export function drainHost(name) {
  const plan = () => {
    const n = known.status.nodes.find((x) => x.name === name);
    if (!n || n.drained) return {title: say`Empty ${name}`, what: [], stamp: 'drained', no: 'It is drained already.'};
    const here = guestsOf(known).filter((g) => g.at === name);
    const ready = here.filter((g) => g.p.phase === 'protected');
    const later = here.filter((g) => g.p.phase && !['protected', 'lost', 'off'].includes(g.p.phase));
    const stay = here.filter((g) => !g.p.phase);
    const replicas = known.status.protections.filter((p) => p.backup === name);
    const nothing = !ready.length && !later.length && !replicas.length;
    return {title: say`Empty ${name}`, verb: say`Empty ${name}`, stamp: [...ready, ...later].map((g) => g.name + stampOf(g.p)).join() + replicas.length, what: [
      nothing && say`${name} has no protected guest and no replica.`,
      ready.length > 0 && [many(ready.length, 'guest moves and loses nothing', 'guests move and lose nothing'), ': ', ...listed(ready.map((g) => say`${g.name} to ${g.p.backup}`)), '.'],
      later.length > 0 && [many(later.length, 'guest has', 'guests have'), ' no complete replica yet, and will move later: ', ...listed(later.map((g) => say`${g.name}`)), '.'],
      replicas.length > 0 && [many(replicas.length, 'replica is made on another host', 'replicas are made on other hosts'), ': ', ...listed(replicas.map((p) => say`${p.domain}`)), '.'],
      stay.length > 0 && [many(stay.length, 'guest is', 'guests are'), ' not protected, and ', stay.length === 1 ? 'stays' : 'stay', ': ', ...listed(stay.map((g) => say`${g.name}`)), '.'],
      say`${name} gets nothing new until it is put back into service.`,
    ]};
  };
  ask(plan, async (tell, closed) => {
    await order('POST', hostPath(name) + '/drain', {});
    tell('busy', say`${name} is being emptied.`);
    await each(hostPath(name) + '/drain', closed, (d) => {
      if (d.empty) tell('good', say`${name} has no protected guest and no replica.`, true);
      else tell('busy', ['Still there: ', ...listed(d.left.map((text) => [h('bdi', null, text)])), '.'], true);
      return d.empty;
    });
  });
}

export function undrainHost(name) {
  const plan = () => {
    const n = known.status.nodes.find((x) => x.name === name);
    if (!n || !n.drained && !n.leaving) return {title: say`Use ${name} again`, what: [], stamp: 'used', no: 'It is in use already.'};
    return {title: say`Use ${name} again`, verb: 'Use it again', stamp: 'drained', what: [say`${name} may get guests and replicas again.`, 'Guests that have left it do not come back by themselves.']};
  };
  ask(plan, async (tell) => {
    await order('POST', hostPath(name) + '/undrain');
    tell('good', say`${name} is back in service.`);
  });
}
