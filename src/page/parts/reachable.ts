/** Lets the keyboard scroll what is wider than its place, as a table on a phone; what fits is no stop for the Tab key. */

const watcher = new ResizeObserver((entries) => {
  for (const { target } of entries) {
    const box = target.closest<HTMLElement>('.scroll-x');
    if (box === null) continue;
    if (box.scrollWidth > box.clientWidth) box.tabIndex = 0;
    else box.removeAttribute('tabindex');
  }
});

/** For `ref` of an element of the class scroll-x. Its content can grow while it keeps its size, so both are watched. */
export function reachable(box: HTMLElement | null): void {
  if (box === null) return;
  watcher.observe(box);
  if (box.firstElementChild !== null) watcher.observe(box.firstElementChild);
}
