// Keeping the keyboard's focus while a part of a page is redrawn.
//
// Rows come and go, and their controls look alike.  So a control is recognised by the key of its row, and not by
// its place.

/** @param {Element} control */
function identityOf(control) {
  return control.getAttribute("href") ?? control.ariaLabel ?? control.textContent;
}

/** @param {Element} node */
function keyOf(node) {
  return node.closest("[data-key]")?.getAttribute("data-key");
}

/**
 * Returns a function that gives the focus back to the control that has it now.  If that has gone, its row gets the
 * focus, or else its part of the page.
 */
export function rememberFocus() {
  const control = /** @type {HTMLElement} */ (document.activeElement);
  const area = control.closest(".live, #trouble");
  const [key, identity] = [keyOf(control), identityOf(control)];

  function successor() {
    const all = [...(area?.querySelectorAll("a, button, [data-key]") ?? [])].filter((node) => keyOf(node) === key);
    const row = all.find((node) => node.hasAttribute("data-key"));
    return /** @type {HTMLElement | null} */ (all.find((node) => identityOf(node) === identity) ?? row ?? area);
  }
  return () => (control.isConnected ? control : successor())?.focus({ preventScroll: true });
}

/**
 * Marks a row of a list.
 * @param {string} key  It tells the row from the others in its part of the page.
 * @param {HTMLElement} row
 */
export function keyed(key, row) {
  row.dataset.key = key;
  row.tabIndex = -1;
  return row;
}
