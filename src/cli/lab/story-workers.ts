/** Searches the stories of one file on all cores, or with `--workers` processes. This process takes part, so a small file waits for no other to start. */
import { fork } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { onChildProcessExit } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { verdictOfError } from '#src/lab/verdict/mistakes.ts';
import { type LabVerdict, OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { type ParsedFlags, readIntegerFlag } from '../usage.ts';

/** What a search takes when it reaches `GRAPH_STATES_MAX`. */
const SEARCH_BYTES_MAX = 2e9;
const OUTPUT_CHARS_MAX = 1000;

export interface StoryWorkerJob {
  readonly story: ActorStory;
  readonly values: ParsedFlags['values'];
}

interface StoryPoolOptions {
  /** Searches a story in this process. It does not reject. */
  readonly play: (story: ActorStory) => Promise<LabVerdict>;
  readonly flags: ParsedFlags;
  readonly signal: AbortSignal;
}

interface Claim {
  readonly story: ActorStory;
  readonly resolve: (verdict: LabVerdict) => void;
}

/** Yields the verdicts in the order of the stories. After an interruption, only the stories that had begun have one. */
export async function* searchStoriesInParallel(
  stories: readonly ActorStory[],
  { play, flags, signal }: StoryPoolOptions,
): AsyncGenerator<LabVerdict, void> {
  const verdicts: Promise<LabVerdict>[] = [];
  const claim = (): Claim | undefined => {
    const story = stories[verdicts.length];
    if (story === undefined || (signal.aborted && verdicts.length > 0)) return undefined;
    const { promise, resolve } = Promise.withResolvers<LabVerdict>();
    verdicts.push(promise);
    return { story, resolve };
  };
  const asked = readIntegerFlag(flags, 'workers', 0, { min: 0, max: 256 });
  const room = asked || Math.min(availableParallelism(), process.availableMemory() / SEARCH_BYTES_MAX);
  const count = Math.min(stories.length, room);
  const workers = Array.from({ length: Math.floor(count) - 1 }, () => startWorker(claim, flags));
  const endWorkers = (): void => workers.forEach((worker) => worker.kill('SIGKILL'));
  const interruptWorkers = (): void => workers.forEach((worker) => worker.kill('SIGINT'));
  signal.addEventListener('abort', interruptWorkers);
  const playHere = async (): Promise<void> => {
    for (let next = claim(); next !== undefined; next = claim()) next.resolve(await play(next.story));
  };
  const playing = playHere();
  try {
    // This process claims its next story in the turn in which it ends one, so the list never runs out early.
    for (const verdict of verdicts) yield await verdict;
    await playing;
  } finally {
    signal.removeEventListener('abort', interruptWorkers);
    endWorkers();
  }
}

function startWorker(claim: () => Claim | undefined, { values }: ParsedFlags) {
  const child = fork(fileURLToPath(new URL('./story-worker.ts', import.meta.url)), {
    serialization: 'advanced',
    stdio: ['ignore', 'inherit', 'pipe', 'ipc'],
  });
  let current: Claim | undefined;
  // Its first message has no verdict, and says that it is ready.
  child.on('message', ({ verdict }: { verdict: LabVerdict }) => {
    current?.resolve(verdict);
    current = claim();
    if (current !== undefined) child.send({ story: current.story, values } satisfies StoryWorkerJob);
  });
  onChildProcessExit(child, OUTPUT_CHARS_MAX, ({ status, message }) => {
    // The watchdog ends a process in which the user's code does not return.
    const code = status === String(OUTCOME_EXIT_CODES.mistake) ? 'LAB_EXPERIMENT_MISTAKE' : 'LAB_WORKER';
    const why = `the process of its search ended with ${status}${message && `: ${message}`}`;
    current?.resolve(verdictOfError(current.story.name, new KontikiError(code, why, 'later')));
  });
  child.stderr?.pipe(process.stderr);
  return child;
}
