// Creates and updates elements. Nothing here or elsewhere turns text into markup.

export const $ = id => document.getElementById(id);

export const narrow = matchMedia('(max-width: 760px)');
export const canHover = matchMedia('(hover: hover)');
const kHandlers = ['onclick', 'onchange', 'oninput', 'onkeydown'];

// The content security policy forbids the attribute `style`, but not the property.
function setAttribute(element, name, value) {
  if (name === 'style') element.style.cssText = value;
  else element.setAttribute(name, value);
}

const nodesOf = children => children.flat(Infinity).filter(child => child || child === 0);

function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (kHandlers.includes(name)) element[name] = value;
    else if (value !== null && value !== undefined) setAttribute(element, name, value);
  }
  element.append(...nodesOf(children));
  return element;
}

// Creates an element. Children are elements, text or lists of them, so a record cannot inject
// markup. Null attributes are omitted, and so are children that are null, false or empty.
export const make = (tag, attributes = {}, ...children) =>
  populate(document.createElement(tag), attributes, children);
export const makeSvg = (tag, attributes = {}, ...children) =>
  populate(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);

export const icon = name =>
  makeSvg('svg', {class: 'icon', 'aria-hidden': 'true'}, makeSvg('use', {href: '#i-' + name}));

export const iconButton = (name, title, onclick, more = {}) =>
  make(
    'button',
    {class: 'small', 'data-action': name, title, 'aria-label': title, onclick, ...more},
    icon(name),
  );

// `tone` is 'good', 'warn', 'bad' or empty.
export const dot = tone => make('span', {class: 'dot', 'data-tone': tone});

function updateNode(node, wanted) {
  if (node === wanted) return;
  if (node.nodeName !== wanted.nodeName || node.dataset?.key !== wanted.dataset?.key) {
    return node.replaceWith(wanted);
  }
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== wanted.data) node.data = wanted.data;
    return;
  }
  for (const name of node.getAttributeNames())
    if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  for (const {name, value} of wanted.attributes) {
    if (node.getAttribute(name) !== value) setAttribute(node, name, value);
  }
  for (const name of kHandlers) node[name] = wanted[name];
  updateNodes(node, [...wanted.childNodes]);
}

function updateNodes(box, wanted) {
  const present = [...box.childNodes];
  for (const node of present.splice(wanted.length)) node.remove();
  for (const [i, node] of wanted.entries()) {
    if (i < present.length) updateNode(present[i], node);
    else box.append(node);
  }
}

// Makes the children of `box` equal to `children`, and changes only what differs, so that a refresh
// drops neither a click nor a selection. An element is reused only for the same `data-key`, which
// also keeps the focus.
export function updateChildren(box, children) {
  const key = box.contains(document.activeElement) && document.activeElement.dataset.key;
  updateNodes(
    box,
    nodesOf([children]).map(child => (child instanceof Node ? child : new Text(child))),
  );
  if (key) box.querySelector(`[data-key="${CSS.escape(key)}"]`)?.focus({preventScroll: true});
}

// Turns the buttons in `box` into a toggle group. `use` receives the selected value.
export function makeSwitch(box, value, use) {
  const mark = chosen => {
    for (const button of box.children) button.setAttribute('aria-pressed', button.value === chosen);
  };
  for (const button of box.children) {
    button.onclick = () => {
      mark(button.value);
      use(button.value);
    };
  }
  mark(value);
}

// Positions a menu below its button. `prepare` populates the menu before it opens.
export function makeMenu(menu, button, prepare = () => {}) {
  menu.addEventListener('beforetoggle', event => {
    if (event.newState !== 'open') return;
    const {bottom, left} = button.getBoundingClientRect();
    const width = parseFloat(getComputedStyle(menu).width);
    menu.style.top = bottom + 6 + 'px';
    menu.style.left = Math.max(8, Math.min(left, innerWidth - width - 8)) + 'px';
    menu.style.maxHeight = `calc(100dvh - ${bottom + 14}px)`;
    prepare();
  });
}

let toastTimer;
export function showToast(text) {
  // A popover that is opened last is also shown above dialogs.
  $('toast').hidePopover();
  $('toast').textContent = text;
  $('toast').showPopover();
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => $('toast').hidePopover(), 1500 + 40 * text.length);
}

export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API is available only over HTTPS and on localhost.
    const area = make('textarea');
    area.value = text;
    (document.querySelector('dialog[open]') || document.body).append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  showToast('Copied');
}
