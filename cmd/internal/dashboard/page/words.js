// Words and figures for people.

import {h} from './dom.js';
import {findGuest, findHost} from './store.js';

// The tones say how much something matters. Each has a shape of its own, as not everybody tells colours apart.
const shapes = {
  good: ['M8 1a7 7 0 1 0 0 14A7 7 0 1 0 8 1z', 'M4.6 8.3l2.4 2.4 4.5-5'],
  busy: ['M8 1a7 7 0 0 0 0 14z', 'M8 1.9a6.1 6.1 0 0 1 0 12.2'],
  warn: ['M8 1.2L15.4 14.6H.6z', 'M8 6v4.2M8 12v1'],
  bad: ['M4.9 1h6.2L15 4.9v6.2L11.1 15H4.9L1 11.1V4.9z', 'M5.4 5.4l5.2 5.2M10.6 5.4l-5.2 5.2'],
  quiet: ['', 'M8 2a6 6 0 1 0 0 12A6 6 0 1 0 8 2z'],
};

export function shape(tone) {
  const [filled, lines] = shapes[tone];
  return h(
    'svg',
    {class: 'shape ' + tone, viewBox: '0 0 16 16', 'aria-hidden': 'true'},
    filled && h('path', {class: 'filled', d: filled}),
    h('path', {class: 'lines', d: lines}),
  );
}

export const modes = {
  buffer: {label: 'buffer mode', about: 'continues after a host failure, with no data loss'},
  checkpoint: {label: 'checkpoint mode', about: 'continues after a host failure, but may roll back recent work'},
  restart: {label: 'restart mode: reboots', about: 'reboots from its replicated disks after a host failure'},
};

// planned reports whether an event is the handover of a planned move. Events that were stored below level 10 have no trigger.
export const planned = (e) =>
  e.trigger ? e.trigger.kind === 'planned' : e.kind === 'failover' && /^handed over by /.test(e.cause);

// problems returns everything that needs attention in the cluster.
export const problems = ({status}) => status.problems || [];

// sentence ends a clause with a period, and capitalizes it unless it begins with a name.
export function sentence(text) {
  if (!text) return '';
  const [word] = text.split(/[ :,]/, 1);
  const isName = word === 'hamgr' || findHost(word) || findGuest(word);
  return (isName ? text : text[0].toUpperCase() + text.slice(1)) + '.';
}

// conditionWords spells out one of the API's conditions, such as may-be-down.
export const conditionWords = (condition) => condition.replaceAll('-', ' ');

const collator = new Intl.Collator(undefined, {numeric: true});
export const inOrder = (a, b) => collator.compare(a, b);

// downRank sorts the guests that are down before those that may be down, and both before all others.
export const downRank = (g) => ({down: 0, 'may-be-down': 1})[g.verdict.condition] ?? 2;

export const isDown = (g) => downRank(g) < 2;

export const downFirst = (a, b) => downRank(a) - downRank(b) || inOrder(a.name, b.name);

const groupFrom = 4;

// similar returns a list of lists. Items with the same key share one if there are many, and the others each have their own.
export function similar(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(item);
  }
  return [...groups.values()].flatMap((list) => (list.length < groupFrom ? list.map((item) => [item]) : [list]));
}

export const many = (n, one, more = one + 's') => `${n} ${n === 1 ? one : more}`;

// listed joins the first few of some texts, each of which is a list of parts.
export const listed = (texts) =>
  texts
    .slice(0, 8)
    .flatMap((text, i) => [i > 0 && ', ', ...text])
    .concat(texts.length > 8 && ` and ${texts.length - 8} more`)
    .filter(Boolean);

export function bytes(n) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let i = 0;
  for (; n >= 999.5 && i < units.length - 1; i++) n /= 1024;
  return `${n < 9.95 && i > 0 ? n.toFixed(1) : Math.round(n)} ${units[i]}`;
}

export const rate = (n) => bytes(n) + '/s';
export const ms = (n) =>
  n >= 10000
    ? `${(n / 1000).toFixed(0)} s`
    : n >= 1000
      ? `${(n / 1000).toFixed(1)} s`
      : `${n < 9.95 && !Number.isInteger(n) ? n.toFixed(1) : Math.round(n)} ms`;
export const percent = (n) => `${n > 0 && n < 9.95 ? n.toFixed(1) : Math.round(n)}%`;

// lasting is a time in its two largest units.
export function lasting(since, now = Date.now()) {
  let s = Math.max(0, Math.round((now - new Date(since)) / 1000));
  if (s < 60) return `${s} s`;
  s = Math.floor(s / 60);
  if (s < 60) return `${s} min`;
  if (s < 24 * 60) return `${Math.floor(s / 60)} h` + (s % 60 ? ` ${s % 60} min` : '');
  return many(Math.floor(s / 60 / 24), 'day');
}

const clock = new Intl.DateTimeFormat(undefined, {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  hourCycle: 'h23',
});
const short = new Intl.DateTimeFormat(undefined, {hour: '2-digit', minute: '2-digit', hourCycle: 'h23'});
const dated = new Intl.DateTimeFormat(undefined, {
  day: 'numeric',
  month: 'short',
  year: 'numeric',
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  hourCycle: 'h23',
});
const whole = new Intl.DateTimeFormat(undefined, {dateStyle: 'full', timeStyle: 'long'});

export const hourOf = (t) => short.format(new Date(t));

// at is a moment in the reader's zone; the day is left out when it is today.
export function at(t) {
  const then = new Date(t);
  return (then.toDateString() === new Date().toDateString() ? clock : dated).format(then);
}

export const when = (t) => h('time', {datetime: new Date(t).toISOString(), title: whole.format(new Date(t))}, at(t));

const written = /\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)/g;

// ours puts the times in a text that a host has written into the reader's zone.
export const ours = (text) => text.replace(written, (t) => (Number.isNaN(Date.parse(t)) ? t : at(t)));
