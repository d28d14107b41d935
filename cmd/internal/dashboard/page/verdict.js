// The sentence at the top: whether all is well, and if not, what is wrong and what to do.

import {h, say} from './dom.js';
import {at, many, ours, shape} from './words.js';
import {toGuest, toHost} from './routes.js';
import {wrong} from './events.js';

const tones = ['bad', 'warn', 'busy'];
const shown = 4; // findings; the others are folded away

const away = {
  silent: (n, leader) => [say`${toHost(n.name)} does not answer.`, 'See whether it has power and network.' +
    (n.witness ? ' Without it, two hosts may not survive the next failure.' : leader ? ' Its guests continue elsewhere if they have a replica.' : '')],
  'process-down': (n) => [say`hamgr does not run on ${toHost(n.name)}.`, 'Start it there: systemctl start hamgr'],
  deaf: (n) => [say`${toHost(n.name)} receives no heartbeat.`, 'Look at its management network, and at its firewall.'],
  'second-path': (n) => [say`${toHost(n.name)} answers on its second path only.`, 'Look at its management network.'],
};

// names are some, and how many more.
function names(list) {
  const some = list.slice(0, 3).map((p) => p.domain);
  const more = list.length - some.length;
  return some.flatMap((name, i) => [i > 0 && (i === some.length - 1 && !more ? ' and ' : ', '), toGuest(name)]).concat(more > 0 && ` and ${more} more`);
}

function guests(list, one, all) {
  return list.length === 1 ? say`${toGuest(list[0].domain)} ${one}` : [`${list.length} guests ${all}: `, ...names(list), '.'];
}

// aboutGuest is a text with a link to the guest that it begins with.
function aboutGuest(status, text) {
  const about = status.protections.find((p) => text.startsWith(p.domain + ' is '));
  return about ? [toGuest(about.domain), h('bdi', null, ours(text.slice(about.domain.length)))] : h('bdi', null, ours(text));
}

// findings are what somebody should know, the worst first.
function findings(status, health, alarms) {
  const out = [];
  const add = (tone, what, todo) => out.push({tone, what, todo});
  const by = (phase) => status.protections.filter((p) => p.phase === phase);
  if (!status.index) {
    add('busy', say`hamgr on ${status.node} has only begun, and does not know yet what the managers have agreed on.`, 'Wait a moment.');
    return out;
  }
  const lost = by('lost');
  if (lost.length) add('bad', guests(lost, 'is lost: it runs nowhere that hamgr knows of.', 'are lost'), say`See ${toGuest(lost[0].domain)} for how to start it.`);
  if (!status.leader) add('bad', 'No manager leads: no guest would survive the loss of its host now.', 'Start the missing managers. The guests keep running meanwhile.');
  for (const n of status.nodes) {
    if (n.drained || n.state === 'alive' || n.state === 'unknown') continue;
    add(n.state === 'second-path' ? 'warn' : 'bad', ...(away[n.state] || ((x) => [say`${toHost(x.name)} is ${x.state}.`, '']))(n, status.leader));
  }
  const solo = by('solo');
  if (solo.length) add('warn', guests(solo, 'has no replica: if its host dies, it dies, too.', 'have no replica, and would not survive the loss of their host'), say`hamgr looks for a host with room. See ${toGuest(solo[0].domain)} for what it waits for.`);
  const recovering = by('recovering');
  if (recovering.length) add('busy', guests(recovering, `continues on ${recovering[0].primary}.`, 'continue on other hosts'), 'Nothing to do: it takes a moment.');
  const syncing = by('syncing');
  if (syncing.length) add('busy', guests(syncing, `gets its replica on ${syncing[0].backup}.`, 'get their replicas'), 'Nothing to do. Switch off no other host until that is done.');
  for (const n of status.nodes) if (n.leaving && !n.drained && n.state === 'alive') add('busy', say`${toHost(n.name)} is stopping, or is not back yet.`, 'Its guests move away.');
  const missing = new Set(health.missing || []);
  for (const text of health.problems) if (!missing.has(text)) add('warn', aboutGuest(status, text), '');
  for (const a of alarms || []) {
    const about = a.guest || a.host || '';
    if (!health.problems.some((text) => text.includes(about))) add('warn', [a.guest ? toGuest(a.guest) : toHost(about), ': ', wrong(a.type), '.'], a.cause && h('bdi', null, ours(a.cause)));
  }
  if (!health.ok && out.length === 0) add('warn', h('bdi', null, ours(health.text)), '');
  return out.sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone));
}

function well(status, guests) {
  const n = status.protections.filter((p) => p.phase !== 'off').length;
  if (n === 0 && status.protections.length) return ['All is well.', 'The guests are off. They are protected when they start.'];
  if (n === 0 && guests && guests.length === 0) return ['There are no guests yet.', 'Start one, and protect it here: then it survives the loss of its host.'];
  if (n === 0) return ['Nothing is protected yet.', 'Choose a guest below and protect it: then it survives the loss of its host.'];
  return ['All is well.', n === 1 ? 'The protected guest would survive the loss of its host.' : `Each of the ${n} protected guests would survive the loss of its host.`];
}

export function verdict({status, health, alarms, guests: all, lost, asOf}) {
  const list = findings(status, health, alarms);
  let [first, ...others] = list.length ? list : [{tone: status.protections.length ? 'good' : 'quiet', what: well(status, all)[0], todo: well(status, all)[1]}];
  if (lost) [first, others] = [{tone: 'quiet', what: 'Nobody knows how the cluster is.', todo: ['Last known, at ', at(asOf), ': ', first.what]}, []];
  const item = (f) => h('li', null, shape(f.tone), h('span', null, f.what, ' ', h('span', {class: 'todo'}, f.todo)));
  return h('section', {class: 'verdict ' + first.tone, 'aria-label': 'Is all well?'},
    h('div', {class: 'headline', role: 'status'}, shape(first.tone), h('div', null, h('h1', {id: 'title', tabindex: '-1'}, first.what), h('p', null, first.todo))),
    others.length > 0 && h('ul', {class: 'findings'}, others.slice(0, shown).map(item)),
    others.length > shown && h('details', null, h('summary', null, `${many(others.length - shown, 'thing')} more`), h('ul', {class: 'findings'}, others.slice(shown, 100).map(item))));
}
