/** One process of a user's reconciler, and the lines of JSON that it exchanges with the search (docs/reference/reconcilers.md). */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { LineProcess, LineProcessCommand } from '#src/base/ports/line-process.ts';
import {
  booleanValidator,
  enumValidator,
  integerRangeValidator,
  listValidator,
  nonEmptyTextValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
} from '#src/base/validators.ts';
import { isRecord } from '#src/base/is-record.ts';

export interface ReconcilerPorts {
  readonly start: (command: LineProcessCommand) => LineProcess;
  readonly wallMs: () => number;
  /** The answer to /version. */
  readonly version?: object;
  /** Returns the objects of these kinds with which every cluster starts. */
  readonly readDefaultObjects?: (kinds: readonly string[]) => Promise<KubeObject[]>;
}

export type ReconcilerCommand = Omit<LineProcessCommand, 'prefix'>;

/** `go run` may have to download and compile Kubernetes' libraries first. */
const START_MS = 600_000;
const ANSWER_MS = 60_000;
/** How often a reconciler may go on asking after its run was aborted. */
const ABORTS_MAX = 100;
const FIRST_READS_MAX = 500;

const KIND = objectValidator({ apiVersion: nonEmptyTextValidator, kind: nonEmptyTextValidator });
const WEBHOOK = objectValidator({
  apiVersion: nonEmptyTextValidator,
  kind: nonEmptyTextValidator,
  path: optionalValidator(nonEmptyTextValidator),
  operations: optionalValidator(listValidator(enumValidator(['CREATE', 'UPDATE']), { min: 1 })),
});
const KEY = objectValidator({
  namespace: optionalValidator(stringValidator),
  name: stringValidator,
  controller: optionalValidator(integerRangeValidator(0, 1000)),
});
const HELLO = objectValidator({
  for: optionalValidator(KIND),
  controllers: optionalValidator(
    listValidator(objectValidator({ name: nonEmptyTextValidator, for: optionalValidator(KIND) })),
  ),
  mutates: optionalValidator(listValidator(WEBHOOK)),
  validates: optionalValidator(listValidator(WEBHOOK)),
  serviceAccount: optionalValidator(objectValidator({ namespace: nonEmptyTextValidator, name: nonEmptyTextValidator })),
  idle: optionalValidator(listValidator(nonEmptyTextValidator)),
  owns: optionalValidator(listValidator(KIND)),
  watches: optionalValidator(listValidator(KIND)),
  again: optionalValidator(listValidator(nonEmptyTextValidator)),
});
const API_CALL = objectValidator({
  method: nonEmptyTextValidator,
  path: nonEmptyTextValidator,
  body: (value: unknown) => value,
  contentType: optionalValidator(stringValidator),
  live: optionalValidator(booleanValidator),
});
const DONE = objectValidator({
  done: objectValidator({
    error: optionalValidator(stringValidator),
    requeue: optionalValidator(booleanValidator),
    wake: optionalValidator(listValidator(KEY)),
    patch: (value: unknown) => value,
  }),
});

export type ReconcilerHello = ReturnType<typeof HELLO>;
export type ReconcilerApiCall = ReturnType<typeof API_CALL>;
export type ReconcilerMessage = ReconcilerApiCall | ReturnType<typeof DONE> | { random: true };

/** The program or its file is wrong. */
export const reconcilerMistake = (message: string): KontikiError =>
  new KontikiError('LAB_CONTROLLER', message, 'never');
/** The reconciler may be right, but the search cannot judge it. */
export const reconcilerUnjudged = (message: string): KontikiError =>
  new KontikiError('SIM_RECONCILER_UNJUDGED', message, 'never');
/** The reconciler's answers cannot be remembered, so it needs a live process (live-calls.ts). */
export const reconcilerUnrepeatable = (message: string): KontikiError =>
  new KontikiError('SIM_RECONCILER_UNREPEATABLE', message, 'never');

interface StartOptions {
  readonly otherVersions?: readonly ApiKind[];
  /** Answers a request that comes before the program has said what it watches. */
  readonly answer?: (call: ReconcilerApiCall) => string;
}

export class ReconcilerProcess {
  readonly hello: ReconcilerHello;
  readonly #lines: LineProcess;
  #isInRun = false;

  /** @throws LAB_CONTROLLER. */
  static async start(
    ports: ReconcilerPorts,
    command: ReconcilerCommand,
    served: readonly ApiKind[],
    { otherVersions = [], answer }: StartOptions = {},
  ): Promise<ReconcilerProcess> {
    // Times are compared as text, so they must not depend on the machine's zone.
    const lines = ports.start({ ...command, env: { TZ: 'UTC', ...command.env }, prefix: 'kontiki ' });
    const describe = (kinds: readonly ApiKind[]) =>
      kinds.map(({ apiVersion, kind, resource, namespaced, verbs }) => ({
        apiVersion,
        kind,
        resource,
        namespaced,
        verbs,
      }));
    const start = {
      protocol: 1,
      kinds: describe(served),
      otherVersions: describe(otherVersions),
      version: ports.version,
    };
    try {
      let reply: unknown = JSON.parse(await lines.exchange(JSON.stringify({ start }), START_MS));
      for (let count = 0; count < FIRST_READS_MAX && isRecord(reply) && 'method' in reply; count += 1) {
        if (answer === undefined) break;
        reply = JSON.parse(await lines.exchange(answer(API_CALL(reply, '')), ANSWER_MS));
      }
      return new ReconcilerProcess(lines, HELLO(reply, ''));
    } catch (error) {
      lines.stop();
      if (isKontikiError(error, 'SIM_RECONCILER_UNJUDGED')) throw error;
      throw reconcilerMistake(`the reconciler did not say what it watches: ${errorMessageOf(error)}`);
    }
  }

  private constructor(lines: LineProcess, hello: ReconcilerHello) {
    this.#lines = lines;
    this.hello = hello;
  }

  /** Ends the run that waits for an answer, if there is one. */
  async abort(): Promise<void> {
    let count = 0;
    while (this.#isInRun) {
      if ((count += 1) > ABORTS_MAX)
        throw reconcilerUnjudged(
          `the reconciler repeats a failed request over ${ABORTS_MAX} times; let it return the error`,
        );
      await this.exchange('{"abort":true}');
    }
  }

  /** @throws LAB_CONTROLLER, SIM_RECONCILER_UNJUDGED. */
  async exchange(line: string): Promise<string> {
    const reply = await this.#lines.exchange(line, ANSWER_MS).catch((error: unknown) => {
      if (!isKontikiError(error, 'LINE_PROCESS_SILENT')) throw reconcilerUnjudged(errorMessageOf(error));
      throw reconcilerUnjudged(`the reconciler waits for something outside the API: ${errorMessageOf(error)}`);
    });
    // The caller parses it too, and most lines are large requests.
    this.#isInRun = !(reply.includes('"done"') && 'done' in parseReconcilerMessage(reply));
    return reply;
  }

  stop(): void {
    this.#lines.stop();
  }
}

export function parseReconcilerMessage(line: string): ReconcilerMessage {
  try {
    const value: unknown = JSON.parse(line);
    if (isRecord(value) && value['random'] === true) return { random: true };
    return isRecord(value) && 'done' in value ? DONE(value, '') : API_CALL(value, '');
  } catch (error) {
    throw reconcilerMistake(`the reconciler wrote ${line.slice(0, 200)}: ${errorMessageOf(error)}`);
  }
}
