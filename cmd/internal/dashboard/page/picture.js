// The cluster as a picture: a column for each host, a row for each guest, with a box where it runs and another where its replica is.
// If the columns do not fit, the hosts are a table, and each row names its two hosts.

import {h, patch, plain, say} from './dom.js';
import {bytes, conditionWords, downFirst, downRank, inOrder, many, modes, ms, shape} from './words.js';
import {fit, guestLink, hostLink, some, toHost} from './routes.js';
import {Rows} from './rows.js';

const few = 24; // guests up to which rows are large, and nobody needs to search
const narrowest = 62; // px of a column that has room for a word
const narrowestWithWords = 96; // the same where its figures have their names there, too
const narrowestState = 164; // px between a guest's name and the columns
const stateMargin = 33; // px around the text in that space
const hostMargin = 38; // px around a host's name in its column
const tableRows = {wide: 12, narrow: 3}; // more hosts than these are folded away, so that the guests stay in sight

const list = h('ul', {class: 'rows', own: true, 'aria-label': 'Guests'});
const choice = {text: '', by: 'state'};
const rows = new Rows((top) => {
  // the names of the hosts stay in sight
  const section = document.getElementById('picture');
  if (section) section.classList.toggle('scrolled', top < 0);
});
let redraw = () => {};

// guestsOf returns the protected guests and the unprotected ones that are running, each with the API's verdict.
export function guestsOf(known) {
  const guests = known.status.protections.map((p) => ({name: p.domain, p, at: p.primary, backup: p.verdict.replica?.host, verdict: p.verdict}));
  const there = new Set(guests.map((g) => g.name));
  for (const g of known.guests || []) {
    if (g.running && !g.protected && !there.has(g.domain))
      guests.push({name: g.domain, p: {domain: g.domain, primary: g.node}, at: g.node, verdict: g.verdict});
  }
  return guests;
}

// unknownGuests names the hosts whose unprotected guests are missing from guestsOf, or are only the last known ones.
export function unknownGuests(nodes) {
  const hosts = nodes.filter((n) => n.verdict.guests_unknown).map((n) => n.name);
  const names = some(hosts, (name) => h('bdi', null, name));
  return hosts.length > 0 && h('p', {class: 'none'}, 'The unprotected guests of ', names, ' are unknown, and may be down.');
}

// isSmall says that all guests fit on a screen, more or less.
export const isSmall = (known) =>
  known.status.protections.length + (known.guests || []).filter((g) => g.running && !g.protected).length <= few;

// urgency orders the groups by their tone. Unprotected guests are quiet, but must not be lost behind hundreds of healthy ones.
const urgency = {bad: 0, warn: 1, busy: 2, unprotected: 3, good: 4, quiet: 5};
const byName = (a, b) => inOrder(a.name, b.name);

// byState returns the rank and the title of a guest's group. Stopped guests may be well or not, so they form several groups.
const byState = ({verdict: {condition, tone, text}}) => [
  urgency[condition] ?? urgency[tone],
  condition === 'off' ? text : conditionWords(condition),
];

const groupings = {
  state: ['by state', byState],
  host: ['by host', (g) => [0, 'on ' + plain(g.at)]],
  replica: [
    'by backup host',
    (g) => [g.backup ? 1 : 0, g.backup ? 'replica on ' + plain(g.backup) : 'no replica'],
  ],
  name: ['by name'],
};

function grouped(guests, by) {
  const of = groupings[by][1];
  if (by === 'name') return [{guests: guests.toSorted(downFirst)}];
  const groups = new Map();
  for (const g of guests) {
    const [rank, title] = of(g);
    if (!groups.has(title)) groups.set(title, {rank, title, guests: []});
    groups.get(title).guests.push(g);
  }
  for (const group of groups.values()) group.guests.sort(downFirst);
  const worst = (group) => downRank(group.guests[0]);
  return [...groups.values()].sort((a, b) => worst(a) - worst(b) || a.rank - b.rank || inOrder(a.title, b.title));
}

const ruler = new OffscreenCanvas(1, 1).getContext('2d');

// widest returns the px that the longest names need in bold type.
function widest(names, size) {
  ruler.font = `600 ${size}px ${getComputedStyle(document.body).fontFamily}`;
  const longest = names.reduce((most, name) => Math.max(most, name.length), 0);
  const candidates = names.filter((name) => name.length >= longest - 2);
  return Math.ceil(candidates.reduce((most, name) => Math.max(most, ruler.measureText(name).width), 0)) + 2;
}

// matches applies the filter. A word may be any part of a name, but only the beginning of a word of the condition, so
// that "protected" does not find the unprotected guests.
function matches(g, text) {
  const {text: shown, degraded, at_risk: atRisk} = g.verdict;
  const names = `${g.name} ${g.at} ${g.backup || ''} ${g.p.mode || ''}`.toLowerCase();
  const words = `${shown} ${degraded ? 'degraded' : ''} ${atRisk ? 'at risk' : ''}`.split(/[ (),]+/);
  const wanted = text.toLowerCase().split(/\s+/).filter(Boolean);
  return wanted.every((w) => names.includes(w) || words.some((word) => word.startsWith(w)));
}

// wire is the way of the checkpoints from one column to another.
function wire(from, to, width, moving) {
  const [left, right] = [Math.min(from, to), Math.max(from, to)];
  return h('i', {
    class: 'wire' + (from > to ? ' back' : '') + (moving ? ' moving' : ''),
    style: {
      left: `calc(${(left + 1) * width}% - var(--inset))`,
      width: `calc(${(right - left - 1) * width}% + 2 * var(--inset))`,
    },
  });
}

function box(column, width, kind, text) {
  return h(
    'b',
    {
      class: 'box ' + kind,
      style: {left: `calc(${column * width}% + var(--inset))`, width: `calc(${width}% - 2 * var(--inset))`},
    },
    text,
  );
}

// looks has the class and the text of a guest's box, and the words for screen readers, by the guest's condition.
const looks = {
  down: ['lost', 'down', 'Down on '],
  'may-be-down': ['lost', 'unknown', 'May be down on '],
  off: ['alone', 'off', 'Off on '],
  unprotected: ['alone', 'running', 'Running on '],
};

function lookOf({verdict: {condition}, p}) {
  if (condition === 'off' && p.phase === 'recovering') return ['coming', 'starting', 'Starting on '];
  return looks[condition] || ['runs', 'running', 'Running on '];
}

// replicaLooks has the class and the text of a replica's box, by its state.
const replicaLooks = {
  complete: ['replica', 'replica'],
  disks: ['replica', 'disks'],
  syncing: ['filling', 'syncing'],
  stale: ['alone', 'stale'],
};

// spoken is what a screen reader says instead of the boxes.
const spoken = (g) =>
  h('span', {class: 'unseen'}, lookOf(g)[2], plain(g.at), g.backup && `, replica on ${plain(g.backup)}`);

function lanes(g, hosts) {
  const width = 100 / hosts.length;
  const [from, to] = [hosts.indexOf(g.at), hosts.indexOf(g.backup)];
  const state = g.verdict.replica?.state;
  return h(
    'span',
    {class: 'lanes', 'aria-hidden': 'true'},
    from >= 0 && to >= 0 && wire(from, to, width, state === 'syncing' || state === 'stale' || g.p.moving),
    from >= 0 && box(from, width, ...lookOf(g)),
    to >= 0 && box(to, width, ...replicaLooks[state]),
  );
}

function delay(p) {
  return p.stats && p.stats.output_ms_p50 ? ms(Math.max(1, Math.round(p.stats.output_ms_p50))) : '';
}

// inLines splits a verdict's text. A long remark in parentheses goes on a second line, where it replaces the mode.
function inLines({text}) {
  const cut = text.length > 20 ? text.indexOf(' (') : -1;
  return cut < 0 ? [text, ''] : [text.slice(0, cut), text.slice(cut)];
}

function row(g, hosts, drawn) {
  const {tone, text} = g.verdict;
  const [first, second] = inLines(g.verdict);
  const late = tone === 'good' && !second && delay(g.p);
  const mode = !g.p.function && !second && modes[g.p.mode];
  const where = g.backup ? say`${g.at} → ${g.backup}` : say`${g.at}`;
  return h(
    'li',
    {class: 'guest ' + tone},
    h('a', {class: 'name', href: guestLink(g.name), title: g.name}, h('bdi', null, fit(g.name))),
    h(
      'span',
      {class: 'state'},
      shape(tone),
      h('span', {class: 'condition', title: text}, first, second && h('span', {class: 'remark'}, second)),
      late && h('span', {class: 'late', title: 'added latency'}, ` +${late}`),
      mode && [' ', h('span', {class: 'mode', title: `${g.p.mode} mode: ${mode.about}`}, mode.label)],
    ),
    drawn ? lanes(g, hosts) : h('span', {class: 'where', 'aria-hidden': 'true'}, where),
    spoken(g),
  );
}

function fullness(what, total, free) {
  const full = total ? Math.round(100 * (1 - free / total)) : 0;
  if (!total) return h('div', {class: 'full'}, h('span', {class: 'what'}, what), ' ?');
  return h(
    'div',
    {class: 'full' + (full >= 90 ? ' tight' : ''), title: `${what}: ${bytes(free)} free of ${bytes(total)}`},
    h('span', {class: 'what'}, what),
    ' ',
    h('span', {class: 'figure'}, `${full}%`),
    h('span', {class: 'bar'}, h('i', {style: {width: `${full}%`}})),
  );
}

// shortNames are those of the hosts without the domain that they all have.
function shortNames(nodes) {
  const domains = new Set(nodes.map((n) => n.name.replace(/^[^.]*/, '')));
  return new Map(nodes.map((n) => [n.name, domains.size === 1 ? n.name.split('.')[0] : n.name]));
}

function head(n, name, unprotected) {
  const {tone, text, guests = 0, replicas = 0} = n.verdict;
  const count = (what, figure, more) =>
    h('div', {class: what}, h('span', {class: 'what'}, what), ' ', h('span', {class: 'figure'}, figure), more);
  const others = unprotected && h('span', {class: 'none', title: `${unprotected} unprotected`}, ` +${unprotected}`);
  return h(
    'li',
    {class: 'host ' + tone, key: n.name},
    h(
      'div',
      {class: 'hostname'},
      shape(tone),
      h('a', {href: hostLink(n.name), title: n.name}, h('bdi', null, fit(name))),
    ),
    h('div', {class: 'word', title: text}, n.leader && tone === 'good' ? 'leader' : text),
    count('guests', guests, others),
    count('replicas', replicas),
    fullness('memory', n.memory_total_bytes, n.memory_free_bytes),
    fullness('disk', n.disk_total_bytes, n.disk_free_bytes),
  );
}

// heads has the names of its figures once, beside or above them, unless each host has room for them.
function heads(nodes, names, guests) {
  const unprotected = new Map();
  for (const g of guests) if (!g.p.phase) unprotected.set(g.at, (unprotected.get(g.at) || 0) + 1);
  return [
    h(
      'div',
      {class: 'labels', 'aria-hidden': 'true'},
      ['', '', 'guests', 'replicas', 'memory', 'disk'].map((text) => h('span', null, text)),
    ),
    h(
      'ul',
      {class: 'heads', 'aria-label': 'Hosts'},
      nodes.map((n) => head(n, names.get(n.name), unprotected.get(n.name))),
    ),
  ];
}

// folded hides a long table of hosts behind a line that names those with a fault.
function folded(nodes, table) {
  const faulty = nodes.filter((n) => ['bad', 'warn'].includes(n.verdict.tone)).map((n) => n.name);
  const line = [
    many(nodes.length, 'host'),
    faulty.length > 0 && [`, ${faulty.length} with a fault: `, some(faulty, (name) => h('bdi', null, name))],
  ];
  return h('details', {class: 'hosts', ontoggle: () => rows.draw()}, h('summary', null, line), table);
}

function tools(total, found) {
  const changed = (field) => (e) => {
    choice[field] = e.target.value;
    redraw();
  };
  return h(
    'form',
    {class: 'tools', role: 'search', onsubmit: (e) => e.preventDefault()},
    h(
      'label',
      null,
      h('span', {class: 'unseen'}, 'Filter guests by name, host, state or mode'),
      h('input', {
        type: 'search',
        id: 'find',
        placeholder: 'Filter guests',
        autocomplete: 'off',
        spellcheck: 'false',
        '.value': choice.text,
        oninput: changed('text'),
      }),
    ),
    h(
      'label',
      null,
      h('span', {class: 'unseen'}, 'Group the guests'),
      h(
        'select',
        {id: 'group', onchange: changed('by')},
        Object.entries(groupings).map(([key, [text]]) => h('option', {value: key, selected: key === choice.by}, text)),
      ),
    ),
    h('span', {class: 'found', role: 'status'}, choice.text ? `${found} of ${total}` : many(total, 'guest')),
  );
}

// picture draws into a section, and draws it again whenever something changes.
export function picture(section, known) {
  redraw = () => picture(section, known);
  const nodes = known.status.nodes.filter((n) => !n.witness).sort(byName);
  const witnesses = known.status.nodes.filter((n) => n.witness);
  const hosts = nodes.map((n) => n.name);
  if (nodes.length === 0) return patch(section, h('p', {class: 'none'}, 'No hosts yet.'));
  const names = shortNames(nodes);
  const guests = guestsOf(known);
  const unknown = unknownGuests(nodes);
  const large = isSmall(known);
  if (large) choice.text = ''; // The filter goes with its box.
  const found = guests.filter((g) => matches(g, choice.text));
  const all = section.clientWidth;
  const nameWidth = Math.min(Math.max(116, widest(guests.map((g) => g.name), 15)), Math.round(all * 0.4));
  const hostWidth = Math.min(widest([...names.values()], 16) + hostMargin, 240);
  const remarks = [...new Set(guests.map((g) => inLines(g.verdict)[1]))];
  const stateWidth = Math.max(narrowestState, widest(remarks, 10) + stateMargin);
  const beside = (all - nameWidth - stateWidth) / hosts.length >= Math.max(narrowest, hostWidth);
  const above = all / hosts.length >= Math.max(narrowestWithWords, hostWidth);
  const wide = all >= 640 && (beside || !above); // the names of guests are beside their boxes, not above them
  const drawn = wide ? beside : above;
  const fold = !drawn && hosts.length > tableRows[wide ? 'wide' : 'narrow'];
  const classes = {cluster: true, wide, drawn, large, 'long-hosts': hostWidth > 90};
  for (const [name, on] of Object.entries(classes)) section.classList.toggle(name, on);
  patch(
    section,
    h('h2', {class: 'unseen'}, 'Hosts and guests'),
    unknown,
    !large && tools(guests.length, found.length),
    h(
      'div',
      {
        class: 'field',
        style: {'--hosts': hosts.length, '--name': `${nameWidth}px`, '--state': `${stateWidth}px`, '--host': `${hostWidth}px`},
      },
      drawn && h(
        'div',
        {class: 'bands', 'aria-hidden': 'true'},
        nodes.map((n) => h('i', {key: n.name, class: n.verdict.tone})),
      ),
      drawn && h(
        'div',
        {class: 'strip', 'aria-hidden': 'true'},
        h(
          'div',
          null,
          nodes.map((n) => h('span', {key: n.name}, shape(n.verdict.tone), h('bdi', null, fit(names.get(n.name))))),
        ),
      ),
      fold ? folded(nodes, heads(nodes, names, guests)) : heads(nodes, names, guests),
      list,
    ),
    guests.length === 0 && !unknown && h('p', {class: 'none'}, 'No guests.'),
    witnesses.map((n) =>
      h(
        'p',
        {class: 'witness', key: 'witness ' + n.name},
        shape(n.verdict.tone),
        h('span', null, say`Witness ${toHost(n.name)}: ${n.verdict.text}`),
      ),
    ),
  );
  rows.list = section.querySelector('.rows');
  const height = wide ? (!large ? 38 : guests.length > 8 ? 46 : 62) : drawn ? 74 : 52;
  rows.show(
    grouped(found, large ? 'name' : choice.by).flatMap((group) => [
      ...(group.title
        ? [
            {
              key: 'group ' + group.title,
              height: 40,
              draw: () =>
                h(
                  'li',
                  {class: 'group'},
                  h('h3', null, group.title, ' ', h('span', {class: 'figure'}, group.guests.length)),
                ),
            },
          ]
        : []),
      ...group.guests.map((g) => ({key: 'guest ' + g.name, height, draw: () => row(g, hosts, drawn)})),
    ]),
  );
}

// oneGuest is the picture of a single guest, with the hosts that have to do with it.
export function oneGuest(g, nodes) {
  const hosts = [g.at, g.backup].flatMap((name) => nodes.filter((n) => n.name === name));
  const names = hosts.map((n) => n.name);
  return h(
    'div',
    {class: 'field one drawn', style: {'--hosts': hosts.length}},
    h(
      'div',
      {class: 'bands', 'aria-hidden': 'true'},
      hosts.map((n) => h('i', {key: n.name, class: n.verdict.tone})),
    ),
    h(
      'ul',
      {class: 'heads', 'aria-label': 'Its hosts'},
      hosts.map((n) =>
        h(
          'li',
          {class: 'host ' + n.verdict.tone, key: n.name},
          h('div', {class: 'hostname'}, toHost(n.name)),
          h('div', {class: 'state'}, shape(n.verdict.tone), n.verdict.text),
        ),
      ),
    ),
    h('div', {class: 'guest ' + g.verdict.tone}, lanes(g, names), spoken(g)),
  );
}
