// The buttons of a guest or a host. The API says which actions it has, and why one is not possible now.

import {h} from './dom.js';
import {ours, sentence} from './words.js';
import {known} from './store.js';

// whyNot returns the reason why one of the API's actions is not possible, or '' if it is. An action that the API no
// longer offers is not possible either.
export function whyNot(action) {
  if (!action) return 'This action is no longer available.';
  return action.possible ? '' : ours(sentence([action.why, action.advice].filter(Boolean).join('; ')));
}

// actionBar returns the buttons for a list of {id, action, label, main, run}. It omits the actions that the API does
// not offer, and shows each reason for a disabled button once.
export function actionBar(list) {
  const reasons = new Map();
  const button = ({id, action, label, main, run}) => {
    const why = known.lost ? 'Nothing can be changed while the cluster is unreachable.' : whyNot(action);
    if (why && !reasons.has(why)) reasons.set(why, 'why-' + id);
    const props = {type: 'button', id, class: main && !why && 'main', disabled: Boolean(why), onclick: run};
    return h('button', {...props, 'aria-describedby': reasons.get(why)}, label);
  };
  return [
    h('div', {class: 'orders'}, list.filter(({action}) => action).map(button)),
    [...reasons].map(([why, id]) => h('p', {id, class: 'obstacle none'}, h('bdi', null, why))),
  ];
}
