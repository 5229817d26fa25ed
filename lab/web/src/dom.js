// Describes elements as values and patches the document to match, which preserves focus and
// scroll positions. Strings only ever become text nodes or attribute values.

/**
 * @typedef {object} Special
 * @property {string | number} [key] Identifies the element among siblings with its selector.
 * @property {(string | false | null | undefined)[]} [class] Classes besides the selector's.
 * @property {Record<string, string | number>} [style] Set through the CSSOM, as the CSP requires.
 * @property {Handlers} [on]
 * @property {boolean} [manual] Whether its children are left to a separate call of `render`.
 */
/** @typedef {{[K in keyof HTMLElementEventMap]?: (event: HTMLElementEventMap[K]) => unknown}} Handlers */
/** @typedef {Special & Record<string, unknown>} Props */
/** @typedef {{selector: string, props: Props, children: Child[]}} VNode */
/** @typedef {VNode | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Leaf[] | (Leaf | Leaf[])[]} Child */

const SVG_TAGS = new Set(["svg", "g", "path", "circle"]);
const SPECIAL = new Set(["key", "class", "style", "on", "value", "manual"]);

/** @type {WeakMap<Node, {identity: string, props: Props}>} */
const mounted = new WeakMap();

/**
 * Describes an element.
 * @param {string} selector A tag with classes, such as `button.primary`.
 * @param {Props} [props] Attributes. `false`, `null` and `undefined` omit one, except for ARIA states.
 * @param {Child[]} children
 * @returns {VNode}
 */
export function h(selector, props = {}, ...children) {
  return { selector, props, children };
}

/**
 * Makes the children of `parent` match `children`.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, children) {
  const wanted = identify(children);
  /** @type {Map<string, ChildNode>} */
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const identity = mounted.get(node)?.identity;
    if (identity !== undefined && wanted.has(identity)) kept.set(identity, node);
    else node.remove();
  }
  let next = parent.firstChild;
  for (const [identity, child] of wanted) {
    const node = kept.get(identity) ?? create(child);
    if (typeof child !== "string") patch(/** @type {HTMLElement} */ (node), child);
    else if (node.nodeValue !== child) node.nodeValue = child;
    mounted.set(node, { identity, props: typeof child === "string" ? {} : child.props });
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * Returns the first element that matches, or null.
 * @param {string} selector
 * @param {ParentNode} [root]
 * @returns {HTMLElement | null}
 */
export function find(selector, root = document) {
  return root.querySelector(selector);
}

/**
 * Returns the text of the input that an event came from.
 * @param {Event} event
 */
export function valueOf(event) {
  return /** @type {HTMLInputElement} */ (event.target).value;
}

/** @param {Child[]} children */
function identify(children) {
  /** @type {Map<string, VNode | string>} */
  const wanted = new Map();
  /** @type {Map<string, number>} */
  const seen = new Map();
  for (const child of children.flat(2)) {
    if (child === false || child === null || child === undefined || child === "") continue;
    const isElement = typeof child === "object";
    const name = isElement ? `${child.selector} ${child.props.key ?? ""}` : "";
    const count = seen.get(name) ?? 0;
    seen.set(name, count + 1);
    wanted.set(`${name} ${count}`, isElement ? child : String(child));
  }
  return wanted;
}

/**
 * @param {VNode | string} child
 * @returns {ChildNode}
 */
function create(child) {
  if (typeof child === "string") return document.createTextNode(child);
  const [tag] = child.selector.split(".");
  return SVG_TAGS.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
}

/**
 * @param {HTMLElement} element
 * @param {VNode} vnode
 */
function patch(element, { selector, props, children }) {
  const old = mounted.get(element)?.props ?? {};
  for (const name of Object.keys({ ...old, ...props })) {
    if (!SPECIAL.has(name) && old[name] !== props[name]) setAttribute(element, name, props[name]);
  }
  const classes = [...selector.split(".").slice(1), ...(props.class ?? [])]
    .filter(Boolean)
    .join(" ");
  if (classes !== (element.getAttribute("class") ?? "")) element.setAttribute("class", classes);
  for (const name of Object.keys({ ...old.style, ...props.style })) {
    const value = props.style?.[name];
    if (value !== old.style?.[name]) element.style.setProperty(name, String(value ?? ""));
  }
  for (const type of Object.keys(props.on ?? {})) {
    if (!(old.on && type in old.on)) element.addEventListener(type, dispatch);
  }
  if (element instanceof HTMLInputElement && "value" in props) {
    if (element.value !== String(props.value)) element.value = String(props.value);
  }
  if (!props.manual) render(element, children);
}

/**
 * @param {Element} element
 * @param {string} name
 * @param {unknown} value
 */
function setAttribute(element, name, value) {
  const isAria = name.startsWith("aria-");
  if (value === null || value === undefined || (value === false && !isAria)) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true && !isAria ? "" : String(value));
  }
}

/** @param {Event} event */
function dispatch(event) {
  const handlers = mounted.get(/** @type {Node} */ (event.currentTarget))?.props.on;
  /** @type {Record<string, (event: Event) => unknown> | undefined} */ (handlers)?.[event.type]?.(
    event,
  );
}
