// What the page knows of the cluster, and how it learns of what is new.

import {get, pause} from './api.js';

const lookEach = 2000;
const atMost = 400; // ms between two looks: when a host dies, hundreds of events come at once, and hamgr has other things to do
const slowEach = 10000; // what costs hosts more, or changes slowly
const eventWait = 25000;
const eventsKept = 500;

export const known = {
  status: null,
  alarms: undefined,
  guests: undefined,
  events: [], // the newest first
  asOf: 0, // when the status came
  lost: null, // since when hamgr does not answer, and what is said of that
  view: {}, // what only the present view shows; undefined: not answered yet, null: not known
};

let changed = () => {};
let wake = () => {};
let questions = [];
const always = [
  question('alarms', () => get('/v1/alarms'), {of: known}),
  question('guests', () => get('/v1/guests?last-known'), {of: known}),
];

// question is something that is asked again and again: after some seconds, or, with a stamp, when that is another. One that is dear is
// asked in both cases, but the longer its answer takes, the later it follows its stamp.
export function question(name, ask, {of, stamp, dear} = {}) {
  return {name, ask, of, stamp, dear, next: 0, rested: 0, busy: false};
}

// outdated reports whether the cluster has changed since the present view's answer to a question was requested.
export const outdated = (name) => questions.some((q) => q.name === name && q.stamp && q.answered !== q.stamp());

// eventsQuestion asks for the events of one guest or host, because known.events has only the newest of the cluster.
// filter is domain or node.
export const eventsQuestion = (filter, name) =>
  question('events', async () => (await get(`/v1/events?${filter}=${encodeURIComponent(name)}`)).reverse());

// findGuest returns the status of a protected guest.
export const findGuest = (name) => known.status?.protections.find((p) => p.domain === name);

export const findHost = (name) => known.status?.nodes.find((n) => n.name === name);

// show is for another view, with questions of its own.
export function show(list) {
  known.view = {};
  questions = list.map((q) => ({...q, of: known.view}));
  if (known.status && !known.lost) for (const q of questions) answer(q);
}

// soon has all asked now, not when it is time.
export function soon() {
  for (const q of [...always, ...questions]) if (!q.dear) q.next = 0;
  wake();
}

export async function start(tell) {
  changed = tell;
  follow();
  for (;;) {
    const woken = new Promise((done) => {
      wake = done;
    });
    await look();
    changed();
    await Promise.all([pause(atMost), Promise.race([woken, pause(document.hidden ? slowEach : lookEach)])]);
  }
}

// look asks for the cluster. Whatever gives an order does so, too, before it says what will happen.
export async function look() {
  try {
    const status = await get('/v1/status');
    Object.assign(known, {status, asOf: Date.now(), lost: null});
  } catch (e) {
    known.lost = {since: known.lost ? known.lost.since : Date.now(), error: e};
    return;
  }
  for (const q of [...always, ...questions]) if (due(q)) answer(q);
}

function due(q) {
  if (q.busy) return false;
  if (q.dear) return Date.now() >= (q.stamp() === q.answered ? q.next : q.rested);
  return q.stamp ? q.stamp() !== q.answered : Date.now() >= q.next;
}

// answer does not keep the rest of the page waiting. A question can fail: nobody knows of alarms while no manager leads.
async function answer(q) {
  const [began, stamp] = [Date.now(), q.stamp?.()];
  q.busy = true;
  q.next = began + slowEach;
  try {
    q.of[q.name] = await q.ask();
  } catch (e) {
    // The last answer outlasts a lost connection, unless it is about another state of the cluster.
    if (!e.away || q.of[q.name] === undefined || stamp !== q.answered) q.of[q.name] = null;
  }
  Object.assign(q, {busy: false, answered: stamp, rested: Math.min(q.next, began + 5 * (Date.now() - began))});
  changed();
}

// follow has the events as they come. A connection that breaks is noticed here first.
async function follow() {
  let since = 0;
  for (let first = true; ;) {
    try {
      const list = await get(`/v1/events?since=${since}` + (first ? '' : `&wait=${eventWait}ms`), eventWait + 10000);
      first = false;
      if (list.length === 0) continue;
      since = list[list.length - 1].index;
      known.events = [...list.reverse(), ...known.events].slice(0, eventsKept);
      soon();
      await pause(atMost);
    } catch {
      soon();
      await pause(lookEach);
    }
  }
}
