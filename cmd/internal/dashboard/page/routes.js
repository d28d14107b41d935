// The addresses of the page's views, so that they can be sent to somebody, and the way back works.

import {h} from './dom.js';

export const guestLink = (name) => '#guest/' + encodeURIComponent(name);
export const hostLink = (name) => '#host/' + encodeURIComponent(name);

// fit is a name that loses its middle where there is no room: what tells one from the other is often at the end. Other scripts than
// Latin may join their letters, so they are left as they are.
export function fit(name) {
  if (name.length <= 10 || !/^[\x21-\x7e]+$/.test(name)) return name;
  return [h('span', {class: 'begin'}, name.slice(0, -5)), h('span', null, name.slice(-5))];
}

export const toGuest = (name, props) => h('a', {href: guestLink(name), ...props}, h('bdi', null, name));
export const toHost = (name, props) => h('a', {href: hostLink(name), ...props}, h('bdi', null, name));

// some lists the first few names as links, and says how many more there are.
export function some(names, link) {
  const first = names.slice(0, 3);
  const more = names.length - first.length;
  return first
    .flatMap((name, i) => [i > 0 && (i === first.length - 1 && !more ? ' and ' : ', '), link(name)])
    .concat(more > 0 && ` and ${more} more`);
}

// here is the view that the address names, and of what.
export function here() {
  const [view, name] = location.hash.slice(1).split('/', 2);
  try {
    return {view, name: decodeURIComponent(name || '')};
  } catch {
    return {view, name};
  }
}
