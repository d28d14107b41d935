// The page as data: h says what there should be, patch makes it so and leaves the rest alone, with its focus. Text is only ever set as text.

const SVG = 'http://www.w3.org/2000/svg';
const drawn = new Set(['svg', 'g', 'path', 'rect', 'line', 'circle', 'text']);

// h is an element: its name, its attributes, what is in it. A key makes it known again among others. Functions named on… are its handlers,
// style is an object of CSS properties, and a DOM property begins with a dot.
export function h(tag, props, ...children) {
  return {
    tag,
    props: props || {},
    children: children.flat(Infinity).filter((c) => c !== null && c !== undefined && c !== false && c !== ''),
  };
}

// say is a sentence with names in it. A name cannot change the direction of what is around it.
export function say(strings, ...values) {
  return strings.flatMap((text, i) => {
    if (i >= values.length) return [text];
    const v = values[i];
    return [text, typeof v === 'string' ? h('bdi', null, v) : v];
  });
}

// plain is the same for attributes, which have no elements in them.
export function plain(name) {
  return '\u2068' + name + '\u2069';
}

export function patch(parent, ...children) {
  fill(parent, h('', null, ...children).children);
}

function fill(parent, wanted) {
  const keys = new Set(wanted.filter((w) => w.props && w.props.key !== undefined).map((w) => w.props.key));
  const known = new Map();
  for (const node of [...parent.childNodes]) {
    if (node.key === undefined) continue;
    if (keys.has(node.key)) known.set(node.key, node);
    else node.remove();
  }
  let at = parent.firstChild;
  for (const w of wanted) {
    at = passed(w, at);
    const node = match(w, at, known);
    if (node === at) at = at.nextSibling;
    else place(parent, node, at);
    if (typeof w === 'object') dress(node, w);
    else if (node.data !== String(w)) node.data = w;
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

const fits = (node, w) => node.localName === w.tag && node.key === w.props.key;

// passed removes what was there before an element that stays: that keeps its focus.
function passed(w, at) {
  if (typeof w !== 'object' || w.props.key !== undefined) return at;
  let next = at;
  while (next && next.key === undefined && !fits(next, w)) next = next.nextSibling;
  if (!next || !fits(next, w)) return at;
  while (at !== next) {
    const gone = at;
    at = at.nextSibling;
    gone.remove();
  }
  return at;
}

function match(w, at, known) {
  if (typeof w !== 'object') return at && at.nodeType === Node.TEXT_NODE ? at : document.createTextNode(w);
  const old = w.props.key === undefined ? at : known.get(w.props.key);
  if (old && fits(old, w)) return old;
  const node = drawn.has(w.tag) ? document.createElementNS(SVG, w.tag) : document.createElement(w.tag);
  node.key = w.props.key;
  return node;
}

// place keeps the focus of what it moves, where the browser can.
function place(parent, node, before) {
  if (node.isConnected && parent.moveBefore) parent.moveBefore(node, before);
  else parent.insertBefore(node, before);
}

function dress(node, w) {
  const old = node.props || {};
  for (const name of Object.keys(old)) if (!(name in w.props)) set(node, name, undefined, old[name]);
  for (const [name, value] of Object.entries(w.props)) set(node, name, value, old[name]);
  node.props = w.props;
  if (!w.props.own) fill(node, w.children);
}

function set(node, name, value, old) {
  if (name === 'key' || name === 'own') return;
  if (name === 'style') return restyle(node, value || {}, old || {});
  if (name.startsWith('on')) {
    node[name] = value || null;
  } else if (name.startsWith('.')) {
    if (node[name.slice(1)] !== value) node[name.slice(1)] = value;
  } else if (value === old) {
    return;
  } else if (value === undefined || value === null || value === false) {
    node.removeAttribute(name);
  } else {
    node.setAttribute(name, value === true ? '' : value);
  }
}

function restyle(node, style, old) {
  for (const name of Object.keys(old)) if (!(name in style)) node.style.removeProperty(name);
  for (const [name, value] of Object.entries(style)) if (old[name] !== value) node.style.setProperty(name, value);
}
