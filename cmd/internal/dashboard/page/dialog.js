// An order in three steps: what it will do, doing it, what has come of it. The dialog may be closed at any time; what has begun goes on.

import {h, patch} from './dom.js';
import {shape} from './words.js';
import {known, look, soon} from './store.js';

const dialog = document.getElementById('order');

let latest = null; // the order that owns the dialog; late answers to any other are dropped

const closed = (o) => o !== latest || !dialog.open;

// ask shows an order. plan says what it would do, as the cluster is now: {title, what, verb, fields, stamp, no}; no is why it cannot be
// done. plan is given a function that its fields call when a choice has changed. run does it, and reports: say(tone, text) for each step.
// What takes longer to find out (more) is told when it is known. more is given a function to call if it has changed a choice.
// An order does not begin before the operator has seen each line of more that is marked as harmful. A line that is marked as
// refused disables the order.
export async function ask(plan, run, more) {
  const o = {run, findOut: more, stage: 'asking', steps: [], shown: null, changed: false, more: null};
  o.plan = () => plan(() => rethink(o));
  latest = o;
  await look();
  if (o !== latest) return;
  if (known.lost) o.steps = [refusal(known.lost.error)];
  o.shown = known.status ? o.plan() : {title: 'Cluster unreachable', what: []};
  dialog.replaceChildren(); // A reused checkbox would stay ticked.
  render(o);
  dialog.showModal();
  showMore(o);
}

// replan describes the order again after a choice has changed. It keeps the stamp, so go still reports a change of the cluster.
function replan(o) {
  o.shown = {...o.plan(), stamp: o.shown.stamp};
  draw(o);
}

function rethink(o) {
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

async function go(o) {
  o.stage = 'doing';
  draw(o);
  if (o.pending) {
    await o.pending;
    if (closed(o)) return null;
    if ([o.more].flat().some((line) => line.harmful || line.refused)) {
      o.stage = 'asking';
      return draw(o);
    }
  }
  await look(); // somebody else may have given orders, or a host may have died
  const now = o.plan();
  if (now.no || now.stamp !== o.shown.stamp) {
    Object.assign(o, {shown: now, changed: true, stage: 'asking'});
    draw(o);
    return showMore(o);
  }
  o.changed = false;
  const last = () => o.steps[o.steps.length - 1];
  // say begins a step, or says how far the last one is.
  const say = (tone, text, same) => {
    if (same && last()) Object.assign(last(), {tone, text});
    else o.steps.push({tone, text});
    draw(o);
  };
  try {
    await o.run(say, () => closed(o));
    o.stage = 'done';
  } catch (e) {
    if (last() && last().tone === 'busy') last().tone = 'quiet';
    o.steps.push(refusal(e));
    o.stage = 'failed';
  }
  soon();
  draw(o);
}

const step = (s) => h('li', null, shape(s.tone), h('span', null, s.text));

const draw = (o) => closed(o) || render(o);

function render(o) {
  const {title, what, verb, no, fields} = o.shown;
  const asking = o.stage === 'asking';
  const refused = asking && [o.more].flat().some((line) => line?.refused);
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
      o.changed && h('p', {class: 'changed', role: 'alert'}, 'The cluster has changed. Review the updated plan:'),
      no
        ? h('p', null, h('bdi', null, no))
        : h(
            'ul',
            {class: 'will', id: 'order-what'},
            !refused && what.filter(Boolean).map((text) => h('li', null, text)),
          ),
      asking && !no && [fields, o.more && h('ul', {class: 'progress', role: 'status'}, [o.more].flat().map(step))],
      h('ol', {class: 'progress', role: 'status'}, o.steps.map(step)),
      o.stage === 'doing' && h('p', {class: 'none'}, 'You can close this dialog. The operation will continue.'),
      h(
        'div',
        {class: 'buttons'},
        h(
          'button',
          {id: 'close', value: 'close', formnovalidate: true, class: asking || o.stage === 'doing' ? '' : 'main'},
          asking && !no ? 'Cancel' : 'Close',
        ),
        asking && !no && verb && h('button', {id: 'do', class: !refused && 'main', value: 'do', disabled: refused}, verb),
      ),
    ),
  );
  if (button === 'do' && !document.querySelector('#do:enabled')) document.getElementById('close').focus();
}
