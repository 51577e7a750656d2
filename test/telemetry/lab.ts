/**
 * Test fixture: the telemetry of one or more nodes in a single process. The code of the helper processes runs here,
 * with a manually advanced clock.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import type { MessageToTelemetry } from '#src/telemetry/messages.ts';
import { createTelemetry, type Telemetry, type TelemetryOptions } from '#src/telemetry/telemetry.ts';
import type { SERVER_TELEMETRY_SUBSYSTEMS } from '#src/telemetry/process/parts.ts';
import { createTelemetryProcess } from '#src/telemetry/process/process.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog, type MemoryLog } from '#test/support/memory-log.ts';

export interface TelemetryLab {
  telemetry: Telemetry;
  log: MemoryLog;
  /** Kills the telemetry process, as the kernel does when memory runs out. */
  kill: () => void;
  starts: () => number;
}

type Parts = typeof SERVER_TELEMETRY_SUBSYSTEMS;

export function telemetryLab(
  t: ExecutionContext,
  options: { nodes: readonly string[]; parts: (node: string) => Parts } & Omit<Partial<TelemetryOptions>, 'nodes'>,
): { nodes: Record<string, TelemetryLab>; hand: ReturnType<typeof byHand>; cut: Set<string> } {
  const hand = byHand();
  const { clock } = hand;
  const cut = new Set<string>();
  const streams = new Map<string, Parameters<Peers['onStream']>[1]>();
  const nodes: Record<string, TelemetryLab> = {};
  for (const nodeName of options.nodes) {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-telemetry-'));
    t.teardown(() => rmSync(directory, { recursive: true, force: true }));
    let starts = 0;
    let kill = (): void => undefined;
    const companions: HelperProcesses = {
      logFile: (name) => name,
      folder: (name) => name,
      start(_command, on) {
        starts += 1;
        let isAlive = true;
        kill = () => {
          isAlive = false;
          on.ended('killed');
        };
        const process = createTelemetryProcess({
          memoryBytesMax: Infinity,
          clock,
          directory,
          parts: options.parts(nodeName),
          send: (message) => isAlive && on.message(structuredClone(message)),
          ended: () => undefined,
        });
        const send = (message: object): void => {
          if (isAlive) void process.take(structuredClone(message) as MessageToTelemetry);
        };
        return { send, end: () => send({ type: 'end' }) };
      },
    };
    const peers = {
      self: nodeName,
      onStream: (_method, handle) => void streams.set(nodeName, handle),
      async openStream(node, _method, header) {
        const handle = streams.get(node);
        if (handle === undefined || cut.has(node))
          throw new KontikiError('WIRE_UNREACHABLE', `${node} is away`, 'later');
        const [own, other] = streamPair();
        await handle(nodeName, JSON.parse(JSON.stringify(header)), other);
        return own;
      },
    } as Partial<Peers> as Peers;
    const log = memoryLog();
    const telemetry = createTelemetry({
      companions,
      clock,
      log,
      peers,
      nodeName,
      nodes: () => [...options.nodes],
      version: 'v0.0.0',
      settings: options.settings ?? { maxSizeMb: 16, maxAgeHours: 24 },
    });
    telemetry.start();
    t.teardown(() => telemetry.stop());
    nodes[nodeName] = { telemetry, log, kill: () => kill(), starts: () => starts };
  }
  return { nodes, hand, cut };
}

/** Returns the two ends of an in-memory stream without flow control. */
function streamPair(): [ByteStream, ByteStream] {
  const ends = [0, 1].map(() => ({ chunks: [] as (Uint8Array | undefined)[], wake: (): void => undefined }));
  const [a, b] = ends as [(typeof ends)[0], (typeof ends)[0]];
  const end = (own: typeof a, other: typeof a): ByteStream => {
    const give = (chunk: Uint8Array | undefined): void => {
      other.chunks.push(chunk);
      other.wake();
    };
    return {
      write: (chunk) => Promise.resolve(give(chunk)),
      end: () => give(undefined),
      cancel: () => give(undefined),
      async read() {
        while (own.chunks.length === 0) await new Promise<void>((resolve) => (own.wake = resolve));
        return own.chunks.shift();
      },
      onClose: () => undefined,
    };
  };
  return [end(a, b), end(b, a)];
}
