// Describes pages as trees, and updates the document to match them. Elements that remain are
// changed in place, so a refresh keeps focus, selection, typed text and CSS transitions. Strings
// only ever become text nodes or attribute values, never markup.

const SVG_TAGS = new Set(['svg', 'path']);
const rendered = new WeakMap(); // DOM node -> {key, props}

/**
 * Describes an element: h('a.button', {href}, 'Open'). The properties are optional. `key`
 * identifies an element among its siblings, `on...` sets a handler, `style` takes an object, and
 * the rest are attributes. Children are descriptions, DOM nodes, text, arrays, or null or false.
 */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const props = children[0]?.constructor === Object ? {...children.shift()} : {};
  props.class = [...classes, props.class].filter(Boolean).join(' ') || null;
  return new Description(tag, props, children);
}

class Description {
  constructor(tag, props, children) {
    Object.assign(this, {tag, props, children});
  }
}

/** Makes the children of `parent` match `children`. */
export function render(parent, children) {
  const existing = new Map([...parent.childNodes].map((node) => [rendered.get(node)?.key, node]));
  const wanted = flatten(children, '').map(([key, child]) => {
    const node = update(existing.get(key), key, child);
    existing.delete(key);
    return node;
  });
  const kept = new Set(wanted);
  for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
  wanted.forEach((node, index) => {
    // Moving an element would take its focus, so its siblings move around it.
    if (node.parentNode === parent && node.contains(document.activeElement)) {
      while (parent.childNodes[index] !== node) parent.childNodes[index].remove();
    }
    const current = parent.childNodes[index] ?? null;
    if (current !== node) parent.insertBefore(node, current);
  });
}

// Empty children count as positions, so that one appearing does not change its siblings' keys.
function flatten(child, position) {
  if (Array.isArray(child)) return child.flatMap((item, i) => flatten(item, `${position}.${i}`));
  if (child == null || child === false || child === '') return [];
  const key = child.props?.key == null ? position : `=${child.props.key}`;
  return [[`${child.tag ?? child.nodeName ?? 'text'} ${key}`, child]];
}

function update(node, key, child) {
  if (child instanceof Node) {
    node = child;
  } else if (child instanceof Description) {
    node ??= SVG_TAGS.has(child.tag)
      ? document.createElementNS('http://www.w3.org/2000/svg', child.tag)
      : document.createElement(child.tag);
    render(node, child.children);
    const before = rendered.get(node)?.props ?? {};
    for (const name of Object.keys({...before, ...child.props})) {
      if (child.props[name] !== before[name]) setProperty(node, name, child.props[name]);
    }
  } else {
    node ??= document.createTextNode('');
    if (node.data !== String(child)) node.data = child;
  }
  rendered.set(node, {key, props: child.props});
  return node;
}

function setProperty(node, name, value) {
  if (name === 'key') return;
  if (name === 'style') Object.assign(node.style, value);
  else if (name.startsWith('on')) node[name] = value;
  else if (name === 'value') node.value = value ?? '';
  else if (value == null || value === false) node.removeAttribute(name);
  else node.setAttribute(name, value);
}
