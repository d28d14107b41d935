// The story of a failover: what took how long. It looks like the picture of hamgr trace --svg, and its text is that of hamgr trace.

import {h} from './dom.js';

const barMost = 40; // characters, as hamgr trace has them

// steps are the times between the moments. Two hosts have seen them: if the clock of the second one is behind, its first step seems to take none.
function steps(f) {
  let total = 0;
  const list = f.moments.map((m) => {
    const after = Math.max(
      total,
      Date.parse(m.time) - Date.parse(f.moments[0].time) + micro(m.time) - micro(f.moments[0].time),
    );
    const took = after - total;
    total = after;
    const who = {'last heartbeat': ` from ${f.from}`, running: ` on ${f.to}`}[m.what] || '';
    const what = {ordered: 'requested', 'order received': 'command received'}[m.what] || m.what;
    return {ends: what + who, after, took};
  });
  return {list, total};
}

// micro is what Date drops of a time, in ms.
function micro(text) {
  const fraction = /\.\d{3}(\d+)/.exec(text);
  return fraction ? Number('0.' + fraction[1]) : 0;
}

const inMS = (n) => `${n.toFixed(1)} ms`;

const parts = new Intl.DateTimeFormat('en-GB', {
  year: 'numeric',
  month: '2-digit',
  day: '2-digit',
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  fractionalSecondDigits: 3,
  hourCycle: 'h23',
  timeZoneName: 'short',
});

function exactly(t, fraction = true) {
  const p = Object.fromEntries(parts.formatToParts(new Date(t)).map((x) => [x.type, x.value]));
  return `${p.year}-${p.month}-${p.day} ${p.hour}:${p.minute}:${p.second}${fraction ? '.' + p.fractionalSecond : ''} ${p.timeZoneName}`;
}

const title = (f) =>
  `${f.domain}: ${f.from} -> ${f.to}, failover ${f.generation}` +
  (f.moments.length ? ', ' + exactly(f.moments[0].time) : '');

const reasons = (f) =>
  [f.cause, f.result]
    .filter(Boolean)
    .map((text) =>
      text
        .replace(/\n/g, ' ')
        .replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)/g, (t) => exactly(t, false)),
    );

// story is the failover as text, for a report.
function story(f) {
  const {list, total} = steps(f);
  const lines = list.map((s) => {
    let bar = '';
    if (s.took > 0) {
      const begins = Math.floor((barMost * (s.after - s.took)) / total);
      bar = ' '.repeat(begins) + '#'.repeat(Math.max(1, Math.floor((barMost * s.after) / total) - begins));
    }
    return `${inMS(s.after).padStart(9)}  ${inMS(s.took).padStart(9)}  ${s.ends.padEnd(24)}  ${bar}`.trimEnd();
  });
  return [title(f), ...reasons(f), '', `${'AFTER'.padStart(9)}  ${'TOOK'.padStart(9)}  WHAT`, ...lines, ''].join('\n');
}

async function copy(event, text) {
  const button = event.target;
  try {
    await navigator.clipboard.writeText(text);
    button.textContent = 'Copied';
  } catch {
    const pre = button.closest('section').querySelector('pre');
    pre.closest('details').open = true;
    getSelection().selectAllChildren(pre);
    button.textContent = 'Selected. Press Ctrl-C to copy.';
  }
}

export function failoverPicture(f) {
  const {list, total} = steps(f);
  const share = (n) => (total > 0 ? `${(100 * n) / total}%` : '0%');
  const text = story(f);
  return h(
    'section',
    {class: 'failover', key: f.generation},
    h('h3', null, h('bdi', null, title(f))),
    reasons(f).map((r) => h('p', {class: 'cause'}, h('bdi', null, r))),
    h(
      'table',
      {class: 'steps'},
      h(
        'thead',
        {class: 'unseen'},
        h('tr', null, h('th', {scope: 'col'}, 'Step'), h('th', {scope: 'col'}, 'Duration')),
      ),
      h(
        'tbody',
        null,
        list.map((s) =>
          h(
            'tr',
            null,
            h('th', {scope: 'row'}, h('bdi', null, s.ends)),
            h(
              'td',
              null,
              h(
                'span',
                {class: 'track'},
                h('i', {style: {'margin-left': share(s.after - s.took), width: share(s.took)}}),
                h('span', null, inMS(s.took)),
              ),
            ),
          ),
        ),
      ),
    ),
    h('p', {class: 'total'}, `Total: ${inMS(f.total_ms || 0)}`),
    h('details', null, h('summary', null, 'Show as text'), h('pre', {tabindex: '0'}, text)),
    h('button', {type: 'button', class: 'small', onclick: (e) => copy(e, text)}, 'Copy as text'),
  );
}
