/** Shows a one-line command to run elsewhere, with a copy button. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { makeKeyboardScrollable } from './keyboard-scroll.ts';

const SAID_MS = 2_000;

export function CopyableCommand({ text }: { text: string }): JSX.Element {
  const [isCopied, setCopied] = useState(false);
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), SAID_MS);
  };
  return (
    <span class="command">
      <span class="scroll-x" ref={makeKeyboardScrollable}>
        <code>{text}</code>
      </span>
      {/* Browsers allow clipboard access only on HTTPS pages. */}
      {isSecureContext && (
        <button type="button" class="quiet" aria-label={`Copy: ${text}`} onClick={() => void copy()}>
          {isCopied ? 'Copied' : 'Copy'}
        </button>
      )}
    </span>
  );
}
