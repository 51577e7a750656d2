/** Keyboard shortcuts that work everywhere in the page. */
import { useEffect } from 'preact/hooks';

const TYPING = 'input, textarea, select, [contenteditable=true], .xterm, .cm-editor';

/**
 * A hook that registers keyboard shortcuts. They are ignored while the user types in a field, and if they belong to the
 * browser.
 */
export function useKeyboardShortcuts(keys: Record<string, (() => void) | undefined>, of: readonly unknown[]): void {
  useEffect(() => {
    let before = '';
    const press = (event: KeyboardEvent): void => {
      if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
      if ((event.target as HTMLElement | null)?.closest(TYPING) || document.querySelector('dialog[open]')) return;
      // A shortcut such as 'g p' means two keys pressed in sequence.
      const act = keys[`${before} ${event.key}`] ?? keys[event.key];
      before = event.key;
      if (act === undefined) return;
      before = '';
      event.preventDefault();
      act();
    };
    addEventListener('keydown', press);
    return () => removeEventListener('keydown', press);
  }, of as unknown[]);
}
