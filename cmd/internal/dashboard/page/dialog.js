// An order in three steps: what it will do, doing it, what has come of it. The dialog may be closed at any time; what has begun goes on.

import {h, patch} from './dom.js';
import {shape} from './words.js';
import {whyNoAction} from './obstacles.js';
import {known, look, soon} from './store.js';

const dialog = document.getElementById('order');

// ask shows an order. plan says what it would do, as the cluster is now: {title, what, verb, stamp, no}; no is why it cannot be done. run does
// it, and reports: say(tone, text) for each step. What takes longer to find out (more) is told when it is known.
// An order does not begin before the operator has seen each line of more that is marked as harmful. A line that is marked as
// refused withdraws the order.
export async function ask(plan, run, more) {
  const o = {plan, run, findOut: more, stage: 'asking', steps: [], shown: null, changed: false, more: null};
  await look();
  if (known.lost) o.steps = [refusal(known.lost.error)];
  o.shown = known.status ? current(o) : {title: 'Cluster unreachable', what: []};
  dialog.replaceChildren(); // A reused checkbox would stay ticked.
  draw(o);
  dialog.onclose = () => {
    o.closed = !dialog.open;
  }; // the last order's dialog may only now say that it is closed
  dialog.showModal();
  await showMore(o);
}

// current returns the plan of an order, with the obstacles that all orders share. A lost connection is reported by the request itself.
function current(o) {
  const plan = o.plan();
  return {...plan, no: (!known.lost && whyNoAction()) || plan.no};
}

// showMore shows what takes longer to find out. o.pending is set until that is known.
function showMore(o) {
  if (!o.findOut || o.shown.no) return null;
  o.more = {tone: 'busy', text: 'Checking requirements…'};
  draw(o);
  o.pending = o.findOut().then((lines) => {
    Object.assign(o, {more: lines, pending: null});
    draw(o);
  });
  return o.pending;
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
    if (o.closed) return null;
    if ([o.more].flat().some((line) => line.harmful || line.refused)) {
      o.stage = 'asking';
      return draw(o);
    }
  }
  await look(); // somebody else may have given orders, or a host may have died
  const now = current(o);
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
    await o.run(say, () => o.closed);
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

function draw(o) {
  if (o.closed) return;
  const {title, what, verb, no, fields} = o.shown;
  const asking = o.stage === 'asking';
  const offered = asking && !no && verb && ![o.more].flat().some((line) => line?.refused);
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
      h('h2', {id: 'order-title'}, title, asking && !no && '?'),
      o.changed && h('p', {class: 'changed', role: 'alert'}, 'The cluster has changed. Review the updated plan:'),
      no
        ? h('p', null, no)
        : h(
            'ul',
            {class: 'will', id: 'order-what'},
            what.filter(Boolean).map((text) => h('li', null, text)),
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
        offered && h('button', {id: 'do', class: 'main', value: 'do'}, verb),
      ),
    ),
  );
  if (button === 'do' && !document.getElementById('do')) document.getElementById('close').focus();
}
