/** The page's end of the worker that runs the nodes. It keeps the run in the address, and loads the run of a new address. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { PlayerCommand, PlayerFrame } from '#src/lab/playground/messages.ts';
import { EMPTY_SCRIPT, scriptFromFragment, scriptToFragment } from '#src/lab/playground/script.ts';
import { ObservableValue } from '../parts/store.ts';

/** Browsers limit how often a page may change its address. */
const ADDRESS_DELAY_MS = 400;
/** The newest parts of JavaScript that the nodes use, and that the file does not bring itself. */
const NEEDED_FEATURES = {
  'Uint8Array.fromBase64': 'fromBase64' in Uint8Array,
  'RegExp.escape': 'escape' in RegExp,
  'Promise.try': 'try' in Promise,
};

export const playerFrame = new ObservableValue<PlayerFrame | undefined>(undefined);
/** What is wrong with the link, the browser or the worker. */
export const playgroundFailure = new ObservableValue('');

export const embeddedText = (id: 'worker' | 'notices'): string =>
  JSON.parse(document.getElementById(id)!.textContent) as string;

let worker: Worker;

export function commandPlayer(command: PlayerCommand): void {
  if (command.type === 'load') playgroundFailure.set('');
  worker.postMessage(command);
}

export function updateAddress(): void {
  const frame = playerFrame.value;
  if (frame !== undefined && frame.mode !== 'replaying')
    history.replaceState(null, '', `#${scriptToFragment(frame.script)}`);
}

export function startSimulator(): void {
  const [missing] = Object.entries(NEEDED_FEATURES).find(([, isPresent]) => !isPresent) ?? [];
  if (missing !== undefined)
    return playgroundFailure.set(
      `This browser lacks ${missing}, which the nodes need. Please use Firefox 140, Chrome 140 or a later one.`,
    );
  worker = new Worker(URL.createObjectURL(new Blob([embeddedText('worker')], { type: 'text/javascript' })));
  worker.addEventListener('error', ({ message }) =>
    playgroundFailure.set(`The simulator has stopped: ${message}. Reload the page to repeat the run.`),
  );
  let addressed = '';
  let timer: ReturnType<typeof setTimeout> | undefined;
  worker.addEventListener('message', ({ data }: MessageEvent<PlayerFrame>) => {
    playerFrame.set(data);
    // Each address is an entry in the browser's list of visits, so time alone makes no new one.
    const { seed, nodes, hasBug, actions, endMs } = data.script;
    const state = [
      seed,
      nodes,
      hasBug,
      actions.length,
      actions.at(-1)?.atMs,
      data.mode === 'paused' ? endMs : data.mode,
    ].join();
    if (state === addressed) return;
    addressed = state;
    clearTimeout(timer);
    if (actions.length === 0 && data.mode === 'playing')
      history.replaceState(null, '', `#${scriptToFragment({ ...data.script, endMs: 0 })}`);
    else timer = setTimeout(updateAddress, ADDRESS_DELAY_MS);
  });
  addEventListener('hashchange', loadAddress);
  loadAddress();
}

function loadAddress(): void {
  try {
    commandPlayer({ type: 'load', script: scriptFromFragment(location.hash.slice(1)) });
  } catch (error) {
    commandPlayer({ type: 'load', script: EMPTY_SCRIPT });
    playgroundFailure.set(`The link is damaged, so this is a new run: ${errorMessageOf(error)}`);
  }
}
