// Builds the pages' elements. Strings only ever become text nodes, so no key, value or message can become markup.

// listeners has the handlers of each element, by type of event. update replaces them without touching the element.
const listeners = new WeakMap();

/**
 * h returns an element: h('a.button.quiet', {href: '#/shards', onclick: f}, 'text', child, [more]).
 *
 * Attributes are optional. true sets one without a value; false, null and undefined leave it out, except that aria-… gets "true" or
 * "false". `on…` is a listener, and `style` an object like {width: '40%', '--x': 1}: the content security policy forbids the
 * attribute. Children are nodes, strings, numbers and arrays of them; false, null and undefined are left out.
 */
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split('.');
  return build(document.createElement(tag || 'div'), classes, rest);
}

/** svg is h for the elements of SVG. */
export function svg(selector, ...rest) {
  const [tag, ...classes] = selector.split('.');
  return build(document.createElementNS('http://www.w3.org/2000/svg', tag), classes, rest);
}

function build(element, classes, rest) {
  if (rest[0]?.constructor === Object) {
    for (const [name, value] of Object.entries(rest.shift())) setAttribute(element, name, value);
  }
  if (classes.length > 0) element.classList.add(...classes);
  element.append(...nodes(rest));
  return element;
}

function setAttribute(element, name, value) {
  if (value === null || value === undefined) return;
  if (name.startsWith('on')) {
    listen(element, name.slice(2), value);
  } else if (name === 'style') {
    for (const [property, text] of Object.entries(value)) element.style.setProperty(property, text);
  } else if (typeof value !== 'boolean' || name.startsWith('aria-')) {
    element.setAttribute(name, value);
  } else if (value) {
    element.setAttribute(name, '');
  }
}

function listen(element, type, handler) {
  listeners.set(element, { ...listeners.get(element), [type]: handler });
  element.addEventListener(type, dispatch);
}

function dispatch(event) {
  return listeners.get(this)?.[event.type]?.call(this, event);
}

function nodes(children) {
  return children
    .flat(Infinity)
    .filter((child) => child !== null && child !== undefined && child !== false && child !== '')
    .map((child) => (child instanceof Node ? child : document.createTextNode(child)));
}

/** fill replaces the children of parent. */
export function fill(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * update makes the children of parent look like the given ones, and keeps the elements that it can. So a refresh keeps the focus, the
 * selection and the scroll position. The given elements may be thrown away: keep no reference to one, and put no canvas or input here.
 */
export function update(parent, ...children) {
  const wanted = nodes(children);
  const present = [...parent.childNodes];
  wanted.forEach((node, i) => (i < present.length ? updateNode(present[i], node) : parent.append(node)));
  for (const node of present.slice(wanted.length)) node.remove();
}

function updateNode(node, wanted) {
  if (node.nodeName !== wanted.nodeName) return node.replaceWith(wanted);
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== wanted.data) node.data = wanted.data;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!wanted.hasAttribute(name) && name !== 'open') node.removeAttribute(name); // the user opens and closes <details>
  }
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) === value) continue;
    if (name === 'style') node.style.cssText = value;
    else node.setAttribute(name, value);
  }
  listeners.delete(node);
  for (const [type, handler] of Object.entries(listeners.get(wanted) ?? {})) listen(node, type, handler);
  update(node, ...wanted.childNodes);
}

const stylesheets = new Map();

/** loadStylesheet adds a style sheet once, and resolves when it applies. */
export function loadStylesheet(href) {
  if (!stylesheets.has(href)) {
    stylesheets.set(href, new Promise((onload, reject) => {
      const onerror = (event) => {
        stylesheets.delete(href);
        event.target.remove();
        reject(new Error(`${href} could not be loaded`));
      };
      document.head.append(h('link', { rel: 'stylesheet', href, onload, onerror }));
    }));
  }
  return stylesheets.get(href);
}

/** announce has screen readers say a text. */
export function announce(text) {
  document.getElementById('announcer').textContent = text;
}
