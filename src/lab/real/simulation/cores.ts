/**
 * Loads a user-written consensus protocol: a module, or a program in any language that reads and writes one JSON object
 * per line. The simulator waits for the response to each request, so runs with a program are deterministic too.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { closeSync, constants, existsSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { formatUserValue } from '#src/base/shape.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { CpuWaitExcludingClock } from '#src/drivers/system/unloaded-clock.ts';
import { loadFreshModuleExport } from '#src/host/rules-module.ts';
import type { Core, CoreMaker, Start, Work, ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import { type ConsensusCoreTiming, createBuiltInRaftCoreFactory } from '#src/sim/cores/kontiki.ts';
import { UsageError } from '#src/local/usage-error.ts';

export const BUILT_IN_CONSENSUS_CORE_NAME = 'kontiki';
const PACE: ConsensusCoreTiming = { tickMs: 10, electionMs: 250, heartbeatMs: 50 };

/** Loads the chosen consensus implementation. @throws LAB_RULES if the module cannot be loaded. */
export async function loadConsensusCore(
  choice: ConsensusCoreChoice | undefined,
  { pace = PACE, rules }: { pace?: ConsensusCoreTiming; rules?: Partial<RaftRules> | undefined } = {},
): Promise<CoreMaker | undefined> {
  if (choice === undefined) return undefined;
  if (choice === BUILT_IN_CONSENSUS_CORE_NAME) return createBuiltInRaftCoreFactory(pace, rules);
  if (typeof choice !== 'string') return { make: (start) => new ProgramCore(choice.run, start) };
  const make = await loadFreshModuleExport(choice);
  if (typeof make === 'function') return { make: make as CoreMaker['make'] };
  throw new KontikiError('LAB_RULES', `${choice} must export its core as 'export default (start) => …'`, 'never');
}

const SHIPPED_CORE = /^cluster-config\/experiments\/cores\/[\w-]+\.[jt]s$/;

/**
 * Parses the argument that selects a consensus implementation, such as `kontiki`, `./core.ts` or `python3 raft.py`.
 * @throws UsageError if the module does not exist.
 */
export function parseConsensusCoreChoice(given: string): ConsensusCoreChoice {
  if (given === BUILT_IN_CONSENSUS_CORE_NAME) return BUILT_IN_CONSENSUS_CORE_NAME;
  const run = given.split(' ').filter((word) => word !== '');
  const [path = ''] = run;
  if (run.length > 1 || !/\.[mc]?[jt]s$/.test(path)) return { run };
  // The manual names the shipped cores by their path in a checkout. A package has them compiled, and elsewhere.
  const shipped = SHIPPED_CORE.test(path) ? fileURLToPath(new URL(`../../../../${path}`, import.meta.url)) : undefined;
  const found = [path, shipped?.replace(/\.ts$/, '.js'), shipped].find((one) => one !== undefined && existsSync(one));
  if (found === undefined) throw new UsageError(`--core is '${given}', and there is no such file`);
  return resolve(found);
}

// ── programs ────────────────────────────────────────────────────────────────────────────────────

/**
 * An external consensus program that does not respond within this time is considered hung. Time spent waiting for a CPU
 * is excluded.
 */
const ANSWER_MS = 10_000;
/** The interval for checking a program's CPU time. Most responses arrive long before the first check. */
const POLL_MS = 50;
const LINE_BYTES_MAX = 64 * 1024 * 1024;
const NAP_MS = 0.05;
/**
 * The longest sleep between polls for a program's response. Sleeps grow up to this length, because a poll costs as much
 * time as the shortest sleep, and a starting program would need hundreds of the shortest sleeps.
 */
const NAP_MS_MAX = 1;
/**
 * The sleep between polls once a program is known to be slow. Polling more often would use so much CPU time that the
 * worker would count as hung.
 */
const SLOW_NAP_MS = 10;
/** How much of a program's last output is kept. */
const LAST_WORDS = 300;
const WORDS_MAX = 1024 * 1024;

/** A `Work` item as it is sent in JSON, where commands are base64 strings. */
type WorkLine = Omit<Work, 'decided'> & { decided?: string[] };
interface Answer {
  works?: WorkLine[];
  leader?: NodeId | null;
  wakeMs?: number | null;
  shown?: Record<string, string | number>;
  /** In the answer to `start`. */
  quorums?: Core['quorums'];
  /** The return value of `propose` or `read`. */
  result?: boolean;
}

/**
 * A consensus implementation that runs as an external process. Each call is one line sent to the process, and each
 * response is one line read from it.
 */
class ProgramCore implements Core {
  readonly quorums: Core['quorums'];
  readonly #line: Line;
  readonly #now: () => number;
  readonly #wall: () => number;
  #works: Work[] = [];
  #state: Answer = {};

  constructor(run: readonly string[], { self, members, now, wall, recovered, random }: Start) {
    this.#line = new Line(run);
    this.#now = now;
    this.#wall = wall;
    // The program generates its own random numbers, from a seed derived from the run's seed.
    const seed = Math.floor(random() * 2 ** 31);
    this.quorums = this.#ask({ call: 'start', self, members, recovered, seed }).quorums;
  }

  get leader(): NodeId | undefined {
    return this.#state.leader ?? undefined;
  }
  get wakeMs(): number {
    return this.#state.wakeMs ?? Infinity;
  }
  get shown(): Record<string, string | number> {
    return this.#state.shown ?? {};
  }

  tick(): void {
    this.#ask({ call: 'tick' });
  }
  receive(from: NodeId, message: unknown): void {
    this.#ask({ call: 'receive', from, message });
  }
  propose(command: Uint8Array, keys?: readonly string[]): boolean {
    return this.#ask({ call: 'propose', command: Buffer.from(command).toString('base64'), keys }).result as boolean;
  }
  read(id: number, key?: string): boolean {
    return this.#ask({ call: 'read', id, key }).result as boolean;
  }
  written(count: number): void {
    this.#ask({ call: 'written', count });
  }
  next(): Work | undefined {
    return this.#works.shift();
  }
  close(): void {
    this.#line.close();
  }

  #ask(question: object): Answer {
    const text = this.#line.ask(JSON.stringify({ ...question, nowMs: this.#now(), wallMs: this.#wall() }));
    let answer: Answer;
    try {
      answer = JSON.parse(text) as Answer;
    } catch (error) {
      throw new KontikiError(
        'LAB_CORE',
        `the program wrote ${formatUserValue(text)}: not a JSON object (${errorMessageOf(error)})`,
        'never',
      );
    }
    if (typeof answer !== 'object' || answer === null || !Array.isArray(answer.works ?? []))
      throw new KontikiError(
        'LAB_CORE',
        `the program wrote ${formatUserValue(text)}; it must be { "works": [ … ] }`,
        'never',
      );
    this.#state = answer;
    for (const { decided, ...work } of answer.works ?? [])
      this.#works.push(
        decided === undefined
          ? work
          : { ...work, decided: decided.map((one) => new Uint8Array(Buffer.from(one, 'base64'))) },
      );
    return answer;
  }
}

const nap = new Int32Array(new SharedArrayBuffer(4));

/**
 * A synchronous request channel to a child process. It does not return to the event loop, so nothing else in the run
 * happens during a request. Node.js has no such call, so two named pipes are used, which both sides access as files.
 */
class Line {
  readonly #run: readonly string[];
  readonly #process: ChildProcess;
  readonly #words: number;
  readonly #to: number;
  readonly #from: number;
  readonly #buffer = Buffer.alloc(64 * 1024);
  #rest = '';

  constructor(run: readonly string[]) {
    this.#run = run;
    const folder = mkdtempSync(join(tmpdir(), 'kontiki-core-'));
    const [to, from, words] = ['to', 'from', 'words'].map((name) => join(folder, name)) as [string, string, string];
    execFileSync('mkfifo', [to, from]);
    const { O_RDONLY, O_RDWR, O_NONBLOCK } = constants;
    this.#to = openSync(to, O_RDWR | O_NONBLOCK);
    this.#from = openSync(from, O_RDONLY | O_NONBLOCK);
    this.#words = openSync(words, 'w+');
    const theirs = [openSync(to, 'r'), openSync(from, 'w')];
    // Remove the pipes' names now that they are open, so that a killed process leaves nothing to clean up.
    rmSync(folder, { recursive: true });
    const [program = '', ...more] = run;
    this.#process = spawn(program, more, { stdio: [...theirs, this.#words] });
    // A program that fails to start closes its pipes, which is detected below.
    this.#process.on('error', () => undefined);
    this.#process.unref();
    for (const one of theirs) closeSync(one);
    open.add(this);
  }

  ask(question: string): string {
    const wait = {
      clock: new CpuWaitExcludingClock(() => this.#pids, POLL_MS + SLOW_NAP_MS),
      lookAtMs: performance.now() + POLL_MS,
    };
    let waiting = Buffer.from(`${question}\n`);
    while (waiting.length > 0) waiting = waiting.subarray(this.#try(wait, () => writeSync(this.#to, waiting)));
    for (;;) {
      const end = this.#rest.indexOf('\n');
      if (end >= 0) {
        const line = this.#rest.slice(0, end);
        this.#rest = this.#rest.slice(end + 1);
        return line;
      }
      const length = this.#try(wait, () => readSync(this.#from, this.#buffer));
      if (length === 0) this.#fail('has ended');
      this.#rest += this.#buffer.toString('utf8', 0, length);
      if (this.#rest.length > LINE_BYTES_MAX) this.#fail('wrote a line that is too long');
    }
  }

  close(): void {
    if (!open.delete(this)) return;
    this.#process.kill('SIGKILL');
    closeSync(this.#to);
    closeSync(this.#from);
    closeSync(this.#words);
  }

  get #pids(): number[] {
    return this.#process.pid === undefined ? [] : [this.#process.pid];
  }

  #try(wait: { clock: CpuWaitExcludingClock; lookAtMs: number }, act: () => number): number {
    for (let napMs = NAP_MS, napMsMax = NAP_MS_MAX; ; napMs = Math.min(napMsMax, napMs * 1.2)) {
      try {
        return act();
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      }
      if (performance.now() > wait.lookAtMs) {
        if (wait.clock.read() > ANSWER_MS) this.#fail(`gave no answer in ${ANSWER_MS / 1000} s`);
        wait.lookAtMs = performance.now() + POLL_MS;
        napMsMax = SLOW_NAP_MS;
      }
      Atomics.wait(nap, 0, 0, napMs);
    }
  }

  #fail(what: string): never {
    if (this.#process.pid === undefined) what = 'cannot be started: is it installed?';
    const said = Buffer.alloc(WORDS_MAX);
    const words = said
      .toString('utf8', 0, readSync(this.#words, said, 0, WORDS_MAX, 0))
      .trim()
      .slice(-LAST_WORDS);
    this.close();
    const lastOutput = words === '' ? '' : `; last output: ${words}`;
    throw new KontikiError('LAB_CORE', `the program '${this.#run.join(' ')}' ${what}${lastOutput}`, 'never');
  }
}

/** The open channels, which are closed at exit so that their programs stop with this process. */
const open = new Set<Line>();
process.on('exit', () => {
  for (const line of open) line.close();
});
