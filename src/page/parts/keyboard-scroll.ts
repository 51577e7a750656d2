/**
 * Makes content that is wider than its container, such as a table on a phone, scrollable by keyboard. Content that fits
 * is not a Tab stop.
 */

const watcher = new ResizeObserver((entries) => {
  for (const { target } of entries) {
    const box = target.closest<HTMLElement>('.scroll-x');
    if (box === null) continue;
    if (box.scrollWidth > box.clientWidth) box.tabIndex = 0;
    else box.removeAttribute('tabindex');
  }
});

/**
 * The `ref` callback for an element with the class scroll-x. Its content can grow while it keeps its size, so both are
 * observed.
 */
export function makeKeyboardScrollable(box: HTMLElement | null): void {
  if (box === null) return;
  watcher.observe(box);
  if (box.firstElementChild !== null) watcher.observe(box.firstElementChild);
}
