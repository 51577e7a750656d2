/**
 * Shows a trace in the terminal, with keyboard navigation. The terminal's previous content is restored afterwards, as
 * with `less`.
 */
import { emitKeypressEvents, type Key } from 'node:readline';
import { TraceViewer } from '#src/lab/trace-walk.ts';
import type { RunTrace } from '#src/lab/trace.ts';

const OWN_SCREEN = '\x1b[?1049h\x1b[?25l';
const SCREEN_BACK = '\x1b[?25h\x1b[?1049l';
const FROM_TOP = '\x1b[H';
const REST_OF_LINE = '\x1b[K';
const REST_OF_SCREEN = '\x1b[J';

/** Returns true if input and output are a terminal. */
export const canViewTraceInteractively = (): boolean => process.stdin.isTTY && process.stdout.isTTY;

export async function viewTraceInteractively(trace: RunTrace): Promise<void> {
  const { stdin, stdout } = process;
  const way = new TraceViewer(trace);
  const draw = (): void => {
    const lines = way.screen({ width: stdout.columns, height: stdout.rows });
    stdout.write(FROM_TOP + lines.map((line) => line + REST_OF_LINE).join('\n') + REST_OF_SCREEN);
  };
  emitKeypressEvents(stdin);
  stdin.setRawMode(true);
  stdout.write(OWN_SCREEN);
  stdout.on('resize', draw);
  draw();
  await new Promise<void>((resolve) => {
    const press = (text: string | undefined, key: Key): void => {
      if (way.press(nameOf(text, key))) return draw();
      stdin.off('keypress', press);
      resolve();
    };
    stdin.on('keypress', press);
  });
  stdout.off('resize', draw);
  stdout.write(SCREEN_BACK);
  stdin.setRawMode(false);
  stdin.pause();
}

function nameOf(text: string | undefined, { name = '', ctrl = false, shift = false }: Key): string {
  if (ctrl) return `ctrl+${name}`;
  return shift && name.length === 1 ? name.toUpperCase() : name === '' ? (text ?? '') : name;
}
