// What was measured in the last hour.

import {h} from './dom.js';
import {hourOf, isDown, ms, percent, rate} from './words.js';
import {toGuest} from './routes.js';

const [width, height] = [360, 56];

const measures = [
  {
    field: 'output_ms',
    peakGuest: 'output_peak_guest',
    name: 'Added latency',
    unit: ms,
    least: 10,
    about: 'How long outgoing packets wait for a checkpoint',
  },
  {
    field: 'stood_percent',
    peakGuest: 'stood_peak_guest',
    name: 'Time paused',
    unit: percent,
    least: 5,
    about: 'Share of time that a guest is paused for checkpoints',
  },
  {
    field: 'bytes_per_s',
    name: 'Replication traffic',
    unit: rate,
    least: 1 << 20,
    step: 1 << 20,
    about: 'Network bandwidth used by checkpoints',
  },
];

// nice is a round figure above the highest one, for the top of the chart.
function nice(value) {
  const size = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 5, 10].map((n) => n * size).find((n) => n >= value);
}

// line has a gap where nothing was measured. A single figure is a dot.
function line(values, top) {
  let d = '';
  let drawing = false;
  values.forEach((v, i) => {
    if (v === null) {
      drawing = false;
      return;
    }
    const x = values.length > 1 ? (i * width) / (values.length - 1) : width;
    const y = height - 1 - (v / top) * (height - 4);
    d += drawing ? `L${x.toFixed(1)} ${y.toFixed(1)}` : `M${x.toFixed(1)} ${y.toFixed(1)}h.1`;
    drawing = true;
  });
  return d;
}

function chart(m, history, current) {
  const values = history[m.field] || [];
  const there = values.filter((v) => v !== null);
  if (there.length === 0)
    return h(
      'figure',
      {class: 'chart'},
      h('figcaption', null, h('span', {title: m.about}, m.name), h('b', null, 'no data')),
    );
  const most = Math.max(...there);
  const step = m.step ?? 1;
  const top = nice(Math.max(most, m.least) / step) * step;
  const moment = Date.parse(history.end) - (values.length - 1 - values.indexOf(most)) * history.step_s * 1000;
  const now = current ? (values.at(-1) ?? values.at(-2)) : null;
  const text = `peak ${m.unit(most)} at ${hourOf(moment)}`;
  return h(
    'figure',
    {class: 'chart'},
    h(
      'figcaption',
      null,
      h('span', {title: m.about}, m.name),
      h('b', null, now === null || now === undefined ? '–' : m.unit(now)),
    ),
    h(
      'div',
      {class: 'scale', 'aria-hidden': 'true'},
      [m.unit(top), m.unit(top / 2), '0'].map((label) => h('span', null, label)),
    ),
    h(
      'svg',
      {
        viewBox: `0 0 ${width} ${height}`,
        preserveAspectRatio: 'none',
        role: 'img',
        'aria-label': `${m.name} over the last hour: ${text}`,
      },
      h('path', {class: 'grid', d: `M0 ${height - 1}H${width}M0 ${(height + 2) / 2}H${width}M0 3H${width}`}),
      h('path', {class: 'line', d: line(values, top)}),
    ),
    h('div', {class: 'axis'}, h('span', null, '1 h ago'), h('span', null, text), h('span', null, 'now')),
    history[m.peakGuest] && h('p', {class: 'peak'}, 'Peak caused by ', toGuest(history[m.peakGuest])),
  );
}

const slots = 12; // rows of the table

// table has the highest of every five minutes, for those who cannot see a chart, or want figures.
function table(history) {
  const steps = (history[measures[0].field] || []).length;
  const each = Math.ceil(steps / slots);
  const highest = (field, i) => {
    const there = (history[field] || []).slice(i * each, (i + 1) * each).filter((v) => v !== null);
    return there.length ? Math.max(...there) : null;
  };
  return h(
    'details',
    {class: 'figures'},
    h('summary', null, 'Show as table'),
    h(
      'table',
      null,
      h(
        'thead',
        null,
        h(
          'tr',
          null,
          h('th', {scope: 'col'}, 'Until'),
          measures.map((m) => h('th', {scope: 'col'}, m.name)),
        ),
      ),
      h(
        'tbody',
        null,
        Array.from({length: Math.ceil(steps / (each || 1))}, (_, i) => i)
          .reverse()
          .map((i) =>
            h(
              'tr',
              null,
              h(
                'th',
                {scope: 'row'},
                hourOf(Date.parse(history.end) - Math.max(0, steps - (i + 1) * each) * history.step_s * 1000),
              ),
              measures.map((m) => {
                const v = highest(m.field, i);
                return h('td', null, v === null ? '–' : m.unit(v));
              }),
            ),
          ),
      ),
    ),
  );
}

// charts draws the last hour. Unless current is set, the newest measurement is not shown as the present one.
export function charts(history, current) {
  if (!history) return h('p', {class: 'none'}, history === undefined ? 'Loading…' : 'No data available.');
  return h(
    'div',
    {class: 'charts'},
    measures.map((m) => chart(m, history, current)),
    table(history),
  );
}

// slowest lists the guests whose output waits longest now. The last measurements of a guest that is down say nothing about that.
export function slowest(protections) {
  const list = protections
    .filter((p) => p.stats?.output_ms_p50 && !isDown(p))
    .sort((a, b) => b.stats.output_ms_p50 - a.stats.output_ms_p50);
  const cells = (p) => [ms(p.stats.output_ms_p50), percent(p.stats.stood_percent || 0)].map((text) => h('td', null, text));
  return (
    list.length > 0 &&
    h(
      'section',
      {class: 'card figures', id: 'slowest'},
      h('h2', null, 'Slowest guests now'),
      h(
        'table',
        null,
        h('thead', null, h('tr', null, ['Guest', 'Added latency', 'Time paused'].map((text) => h('th', {scope: 'col'}, text)))),
        h('tbody', null, list.slice(0, 5).map((p) => h('tr', null, h('th', {scope: 'row'}, toGuest(p.domain)), cells(p)))),
      ),
    )
  );
}
