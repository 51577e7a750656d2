/** A progress bar on stderr for work that is measured in bytes. */
import { formatMebibytes } from '#src/backups/inventory.ts';

const BAR_WIDTH = 30;
/** How often the bar is drawn on a terminal, and how often a line is printed where there is none. */
const REDRAW_MS = 200;
const LINE_MS = 5000;

export interface ByteProgress {
  doneBytes: number;
  totalBytes: number;
}

export function formatByteProgress({ doneBytes, totalBytes }: ByteProgress): string {
  const bar = '#'.repeat(Math.floor((doneBytes / (totalBytes || 1)) * BAR_WIDTH)).padEnd(BAR_WIDTH, '.');
  return `[${bar}] ${formatMebibytes(doneBytes)} of ${formatMebibytes(totalBytes)}`;
}

export class ByteProgressBar {
  #shownMs = performance.now();

  show(progress: ByteProgress): void {
    const { isTTY } = process.stderr;
    if (performance.now() - this.#shownMs < (isTTY ? REDRAW_MS : LINE_MS)) return;
    this.#shownMs = performance.now();
    process.stderr.write(isTTY ? `\r\x1b[K${formatByteProgress(progress)}` : `${formatByteProgress(progress)}\n`);
  }

  clear(): void {
    if (process.stderr.isTTY) process.stderr.write('\r\x1b[K');
  }
}
