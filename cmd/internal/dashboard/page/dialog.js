// An order in three steps: what it will do, doing it, what has come of it. A confirmed order does not depend on its dialog. Once that is
// closed or shows another order, a notice at the bottom of the page reports the progress and the result.

import {beforeLeaving} from './api.js';
import {h, patch} from './dom.js';
import {shape} from './words.js';
import {known, look, soon} from './store.js';

const dialog = document.getElementById('order');

let requested = null; // the order that the operator has asked for last
let owner = null; // the order that the dialog shows while it is open
const noticed = new Set(); // the confirmed orders that are running, or whose outcome the operator may have missed
let serial = 0;

const closed = (o) => o !== owner || !dialog.open;
const running = (o) => o.stage === 'checking' || o.stage === 'doing';

dialog.addEventListener('close', drawNotices);

// ask shows an order. plan says what it would do, as the cluster is now: {title, what, verb, fields, stamp, no}; no is why it cannot be
// done. plan is given a function that its fields call when a choice has changed. run does it, and reports: say(tone, text) for each step.
// What takes longer to find out (more) is told when it is known. more is given a function to call if it has changed a choice.
// An order does not begin before the operator has seen each line of more that is marked as harmful. A line that is marked as
// refused disables the order. run's second argument reports whether the dialog is closed.
export async function ask(plan, run, more) {
  const o = {key: ++serial, run, findOut: more, stage: 'asking', steps: [], shown: null, unsent: '', more: null};
  o.plan = () => plan(() => rethink(o));
  requested = o;
  await look();
  if (o !== requested) return;
  if (known.lost) o.steps = [refusal(known.lost.error)];
  o.shown = known.status ? o.plan() : {title: 'Cluster unreachable', what: []};
  open(o);
  showMore(o);
}

function open(o) {
  requested = owner = o;
  if (!running(o)) noticed.delete(o);
  dialog.replaceChildren(); // A reused checkbox would stay ticked.
  render(o);
  dialog.showModal();
  drawNotices();
}

// replan describes the order again after a choice has changed. It keeps the stamp, so go still reports a change of the cluster.
function replan(o) {
  o.shown = {...o.plan(), stamp: o.shown.stamp};
  draw(o);
}

function rethink(o) {
  o.unsent = '';
  noticed.delete(o); // The operator is working on it.
  replan(o);
  showMore(o);
}

// showMore shows what takes longer to find out. o.pending is set until that is known.
function showMore(o) {
  if (!o.findOut || o.shown.no) return;
  o.more = {tone: 'busy', text: 'Checking requirements…'};
  draw(o);
  const pending = o.findOut(() => replan(o)).then((lines) => {
    if (o.pending !== pending) return; // This is the answer for an earlier choice.
    Object.assign(o, {more: lines, pending: null});
    draw(o);
  });
  o.pending = pending;
}

const refusal = (e) => ({
  tone: 'bad',
  text: [h('strong', null, e.message), e.advice && h('span', {class: 'advice'}, e.advice)],
});

const linesOf = (o) => [o.more].flat().filter(Boolean);

// recheck returns why a confirmed order cannot be sent as the operator has seen it, or ''.
async function recheck(o) {
  const unseen = o.pending;
  await unseen;
  if (unseen && linesOf(o).some((line) => line.refused)) return 'The checks have failed.';
  if (unseen && linesOf(o).some((line) => line.harmful)) return 'The checks have found something that you must review first.';
  await look(); // somebody else may have given orders, or a host may have died
  const now = o.plan();
  if (!now.no && now.stamp === o.shown.stamp) return '';
  o.shown = now;
  showMore(o);
  return now.no ? 'The cluster has changed.' : 'The cluster has changed. Review the updated plan.';
}

// carryOut sends an order unless recheck objects, and returns its next stage.
async function carryOut(o) {
  o.unsent = await beforeLeaving(recheck(o));
  if (o.unsent) return 'asking';
  o.stage = 'doing';
  draw(o);
  // say begins a step, or says how far the last one is.
  const say = (tone, text, same) => {
    if (same && o.steps.length > 0) o.steps.pop();
    o.steps.push({tone, text});
    draw(o);
  };
  await o.run(say, () => closed(o));
  return 'done';
}

async function go(o) {
  Object.assign(o, {stage: 'checking', unsent: '', steps: []});
  noticed.add(o);
  draw(o);
  try {
    o.stage = await carryOut(o);
  } catch (e) {
    if (o.steps.at(-1)?.tone === 'busy') o.steps.at(-1).tone = 'quiet';
    o.steps.push(refusal(e));
    o.stage = 'failed';
  }
  // Bad news outlasts the dialog, because it may arrive just as the operator closes that.
  if (!closed(o) && o.stage === 'done' && !isBadNews(o.steps.at(-1))) noticed.delete(o);
  else noticed.add(o);
  soon();
  draw(o);
}

const isBadNews = (s) => s.tone === 'warn' || s.tone === 'bad';

const step = (s) => h('li', {class: s.harmful && s.tone === 'warn' && 'harmful'}, shape(s.tone), h('span', null, s.text));

const draw = (o) => (closed(o) ? drawNotices() : render(o));

// progressOf returns the steps of an order that has been confirmed.
function progressOf(o) {
  if (o.stage === 'checking') return [{tone: 'busy', text: 'Checking requirements. Keep this page open until the request is sent.'}];
  return o.stage === 'doing' && o.steps.length === 0 ? [{tone: 'busy', text: 'Sending the request…'}] : o.steps;
}

// unsentSteps says why an order was not sent, with the causes that rule it out.
const unsentSteps = (o) => [
  {tone: 'warn', text: [h('strong', null, 'Not sent.'), ' ', o.unsent, ' ', o.shown.no && h('bdi', null, o.shown.no)]},
  ...(o.shown.no ? [] : linesOf(o).filter((line) => line.refused)),
];

function notice(o) {
  const steps = o.unsent ? unsentSteps(o) : progressOf(o).filter((s, i, all) => i === all.length - 1 || isBadNews(s));
  const dismiss = () => {
    noticed.delete(o); // It comes back with the outcome.
    drawNotices();
  };
  return h(
    'section',
    {class: 'notice ' + steps.at(-1).tone, key: o.key},
    h('div', null, h('h2', null, o.shown.title), h('ol', {class: 'progress'}, steps.map(step))),
    h('button', {type: 'button', class: 'small reopen', onclick: () => open(o)}, o.unsent ? 'Review…' : 'Details…'),
    h('button', {type: 'button', class: 'small dismiss', onclick: dismiss}, running(o) ? 'Hide' : 'Dismiss'),
  );
}

function drawNotices() {
  patch(document.getElementById('notices'), [...noticed].filter(closed).reverse().map(notice));
}

function render(o) {
  const {title, what, verb, no, fields} = o.shown;
  const asking = o.stage === 'asking';
  const refused = asking && linesOf(o).some((line) => line.refused);
  const button = document.activeElement && document.activeElement.id;
  patch(
    dialog,
    h(
      'form',
      {
        method: 'dialog',
        onsubmit: (e) => {
          if (e.submitter && e.submitter.id === 'do') {
            e.preventDefault();
            go(o);
          }
        },
      },
      h('h2', {id: 'order-title'}, title, asking && !no && !refused && '?'),
      o.unsent && h('p', {class: 'changed', role: 'alert'}, 'Not sent. ', o.unsent),
      no
        ? h('p', null, h('bdi', null, no))
        : h(
            'ul',
            {class: 'will', id: 'order-what'},
            !refused && what.filter(Boolean).map((text) => h('li', null, text)),
          ),
      asking && !no && [fields, o.more && h('ul', {class: 'progress', role: 'status'}, linesOf(o).map(step))],
      h('ol', {class: 'progress', role: 'status'}, progressOf(o).map(step)),
      running(o) && h('p', {class: 'none'}, 'You can close this dialog. The result will appear at the bottom of the page.'),
      h(
        'div',
        {class: 'buttons'},
        h(
          'button',
          {id: 'close', value: 'close', formnovalidate: true, class: asking || running(o) ? '' : 'main'},
          asking && !no ? 'Cancel' : 'Close',
        ),
        asking && !no && verb && h('button', {id: 'do', class: !refused && 'main', value: 'do', disabled: refused}, verb),
      ),
    ),
  );
  if (button === 'do' && !document.querySelector('#do:enabled')) document.getElementById('close').focus();
}
