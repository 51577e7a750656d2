/**
 * Further workers of a proxy: processes that listen at the same ports, so that the system gives each new connection to one that has time.
 * They get every change of the table, ask here about limits that hold for all of them together, and report what they count.
 * Read next: worker.ts (the other side).
 */
import { type ChildProcess, fork } from 'node:child_process';
import type { Server } from 'node:net';
import { onChildEnd } from '#src/base/child-process.ts';
import type { FromProxy, ProxySettings } from '#src/network/ingress/messages.ts';
import { type Change, type Held, wholeChange } from '#src/network/ingress/parts.ts';
import type { Limits } from '#src/network/ingress/route.ts';
import type { OpenDoor, Ports } from './listen.ts';
import { summed } from './metric-sums.ts';
import type { Rates } from './rate-limits.ts';

/** The time after which a worker that died is started again. */
const RESTART_MS = 1000;
/** The longest time that a change waits for workers that are too busy to take it. The next one is sent then all the same. */
const USE_MS_MAX = 10_000;
/** The most characters that are kept of a worker's error output. */
const SAID_CHARS_MAX = 300;

export type ToHelper =
  /** This message comes first. */
  | { type: 'help'; settings: ProxySettings & { logFile?: string }; ports: Ports }
  | { type: 'change'; change: Change }
  /** The server that belongs to this port comes with the message. */
  | { type: 'open'; port: number; isSecure: boolean }
  | { type: 'close'; port: number }
  /** Another proxy has the ports. The end follows. */
  | { type: 'handedOver' }
  | { type: 'may'; id: number; may: boolean };

export type FromHelper =
  | Extract<FromProxy, { type: 'log' | 'metrics' }>
  /** The last change applies; ports that need it may be opened. */
  | { type: 'used' }
  | { type: 'ask'; id: number; what: 'mayPass' | 'enter'; limits: Limits; client: string }
  | { type: 'leave'; client: string };

export interface Crew {
  /** Resolves when all workers have the change. Call this before it is in `held`. */
  use(change: Change): Promise<void>;
  open(door: OpenDoor): void;
  close(port: number): void;
  hasNews(): boolean;
  /** Adds what the workers have counted to a text with metrics. Of workers that have ended, only current lines are kept. */
  summedWith(own: string, isCurrent: (line: string) => boolean): string;
  /** The workers take no new clients, and end when their requests are answered. */
  end(isHandedOver: boolean): void;
}

interface Helper {
  child: ChildProcess;
  /** The ports that it has got. */
  doors: Set<number>;
  /** The number of changes that it has got and not yet applied. */
  changesDue: number;
  metrics: string;
  /** The clients of its requests that count towards a limit. */
  entered: string[];
}

function sendTo({ child }: Helper, message: ToHelper, server?: Server): void {
  // If the worker no longer listens, its `close` event reports that.
  if (child.connected) child.send(message, server, () => undefined);
}

type Asked = Extract<FromHelper, { type: 'ask' }>;

async function answer(helper: Helper, { id, what, limits, client }: Asked, rates: Rates): Promise<void> {
  const may = await rates[what](limits, client);
  if (what === 'enter' && may) helper.entered.push(client);
  sendTo(helper, { type: 'may', id, may });
}

function leave({ entered }: Helper, client: string, rates: Rates): void {
  const at = entered.indexOf(client);
  if (at < 0) return;
  entered.splice(at, 1);
  rates.leave(client);
}

export function createCrew(options: {
  count: number;
  settings: ProxySettings & { logFile?: string };
  ports: Ports;
  rates: Rates;
  send: (message: FromProxy) => void;
  /** The table as the first worker has it. */
  held: Held;
}): Crew {
  const { settings, ports, rates, send, held } = options;
  const helpers = new Set<Helper>();
  const doors = new Map<number, OpenDoor>();
  /** The last change, which may not be in `held` yet; undefined while there is no table. */
  let last: Change | undefined = held.routes.size + held.listeners.size > 0 ? {} : undefined;
  let waiting: (() => void)[] = [];
  /** What workers counted that have died: counters must never fall. */
  let past = '';
  let isNew = false;
  let isOver = false;

  function openDoors(helper: Helper): void {
    if (last === undefined || helper.changesDue > 0) return;
    for (const { port, isSecure, server } of doors.values()) {
      if (helper.doors.has(port)) continue;
      helper.doors.add(port);
      sendTo(helper, { type: 'open', port, isSecure }, server);
    }
  }

  function give(helper: Helper, change: Change): void {
    helper.changesDue += 1;
    sendTo(helper, { type: 'change', change });
  }

  /** Lets those continue who wait for all workers. */
  function look(): void {
    if ([...helpers].some(({ changesDue }) => changesDue > 0)) return;
    for (const goOn of waiting) goOn();
    waiting = [];
  }

  function take(helper: Helper, message: FromHelper): void {
    if (message.type === 'ask') void answer(helper, message, rates);
    else if (message.type === 'leave') leave(helper, message.client, rates);
    else if (message.type === 'log') send(message);
    else if (message.type === 'metrics') {
      helper.metrics = message.text;
      isNew = true;
    } else {
      helper.changesDue -= 1;
      openDoors(helper);
      look();
    }
  }

  function start(): void {
    if (isOver) return;
    // With the error output of this process the workers would keep it open after its death, and the node would wait for them.
    const child = fork(process.argv[1] ?? '', ['ingress'], { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    const helper: Helper = { child, doors: new Set(), changesDue: 0, metrics: '', entered: [] };
    helpers.add(helper);
    sendTo(helper, { type: 'help', settings, ports });
    if (last !== undefined) for (const change of [wholeChange(held), last]) give(helper, change);
    child.on('message', (message) => take(helper, message as FromHelper));
    onChildEnd(child, SAID_CHARS_MAX, ({ message, status }) => over(helper, message || status));
  }

  function over(helper: Helper, why: string): void {
    helpers.delete(helper);
    look();
    for (const client of helper.entered) rates.leave(client);
    past = summed([past, helper.metrics], { withGauges: false });
    if (isOver) return;
    send({ type: 'log', level: 'warn', message: `a worker of the proxy ended, and is started again: ${why}` });
    setTimeout(start, RESTART_MS);
  }
  for (let i = 0; i < options.count; i += 1) start();

  return {
    async use(change) {
      last = change;
      for (const helper of helpers) give(helper, change);
      await new Promise<void>((resolve) => {
        const late = setTimeout(resolve, USE_MS_MAX);
        waiting.push(() => {
          clearTimeout(late);
          resolve();
        });
        look();
      });
    },
    open(door) {
      doors.set(door.port, door);
      for (const helper of helpers) openDoors(helper);
    },
    close(port) {
      doors.delete(port);
      for (const helper of helpers) if (helper.doors.delete(port)) sendTo(helper, { type: 'close', port });
    },
    hasNews: () => isNew,
    summedWith(own, isCurrent) {
      isNew = false;
      past = past.split('\n').filter(isCurrent).join('\n');
      return summed([own, past, ...[...helpers].map(({ metrics }) => metrics)]);
    },
    end(isHandedOver) {
      isOver = true;
      if (isHandedOver) for (const helper of helpers) sendTo(helper, { type: 'handedOver' });
      for (const { child } of helpers) if (child.connected) child.disconnect();
    },
  };
}
