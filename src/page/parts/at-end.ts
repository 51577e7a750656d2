/** Keeps a scroll box at its bottom while text is added, until the user scrolls up to read. */
import type { RefObject } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';

/** Within this distance of the end, the box follows new text. */
const NEAR_PX = 24;

/**
 * Returns the handler for the box's scroll events. These arrive late, when more text may have been added, so the
 * distance from the bottom is unreliable; only scrolling up stops the following.
 */
export function useStickToBottom(ref: RefObject<HTMLElement | null>, content: unknown, isOn = true): () => void {
  const isAtEnd = useRef(true);
  const top = useRef(0);
  const follow = (): void => {
    const box = ref.current;
    if (box === null || !isOn || !isAtEnd.current) return;
    // The box does not scroll while the user is reading or using a focused element inside it.
    if (box !== document.activeElement && box.contains(document.activeElement)) return;
    box.scrollTop = box.scrollHeight;
    top.current = box.scrollTop;
  };
  useLayoutEffect(follow, [content]);
  useEffect(() => {
    // The box is scrolled again when it is resized, for example when a phone shows its keyboard.
    const observer = new ResizeObserver(follow);
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return () => {
    const { scrollTop = 0, clientHeight = 0, scrollHeight = 0 } = ref.current ?? {};
    if (scrollTop + clientHeight > scrollHeight - NEAR_PX) isAtEnd.current = true;
    else if (scrollTop < top.current) isAtEnd.current = false;
    top.current = scrollTop;
  };
}
