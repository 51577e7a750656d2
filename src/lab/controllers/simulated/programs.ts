/** The programs that run as controllers in the simulator: built-in controllers, or a user's module. */
import { CONTROLLER_NAMES, type ControllersSetup, createControllers } from '#actors/controllers/controllers.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createInformer, type Informer } from '#src/client/informer.ts';
import type { ChangeHandler } from '#src/client/object-copy.ts';
import type { ControllerRequestGate } from '#src/lab/controllers/stage.ts';

export const BUILT_INS: readonly string[] = [...CONTROLLER_NAMES, 'scheduler'];

/**
 * The dependencies of one controller instance. After the instance is killed, its timers never fire and its requests get
 * no response.
 */
export interface Process {
  clock: Clock;
  log: Log;
  random: Random;
  /** Creates an API client for a user. `by` names the controller in failure reports. */
  clientOf: (user: string, by?: string) => Client;
  /** The fault-injection gate for writes that do not go through a client; absent if the program is not under test. */
  gate?: ControllerRequestGate;
  /** Makes this instance the leader, and returns its term. */
  lead: () => number;
}

export type Program = (process: Process) => void;

/** The settings and outside services of the built-in controllers. */
export type BuiltInOptions = Omit<ControllersSetup, 'client' | 'clientOf' | 'cache' | 'clock' | 'log' | 'random'>;

/** Returns a program that runs the named built-in controllers with one shared cache, as on a leader. */
export function builtIns(names: readonly string[], options: BuiltInOptions = {}): Program {
  const manager = 'system:kube-controller-manager';
  return ({ clientOf, lead, clock, log, random }) => {
    const ports = { clock, log, random };
    const client = clientOf(manager);
    const cache = createServerCache({ ...ports, client });
    const controllers = createControllers({
      ...ports,
      ...options,
      client,
      cache,
      config: { rootCa: '-----BEGIN CERTIFICATE-----', isHeard: () => false, ...options.config },
      clientOf: (name) => (names.includes(name) ? clientOf(manager, name) : undefined),
    });
    const scheduler = names.includes('scheduler')
      ? createScheduler({ ...ports, cache, client: clientOf('system:kube-scheduler', 'scheduler') })
      : undefined;
    const term = lead();
    controllers.start(term);
    scheduler?.start(term);
  };
}

/** The argument passed to the default export of a controller module, once for each instance. */
export interface ControllerContext extends Pick<Process, 'clock' | 'log' | 'random'> {
  client: Client;
  env: Readonly<Record<string, string>>;
  /** Lists and watches a resource, and calls `onChange` for each object and each change. */
  informer: <T extends KubeObject>(resource: ResourceRef, onChange?: ChangeHandler<T>) => Informer<T>;
}

export type ControllerModule = (context: ControllerContext) => unknown;

export function ownController(start: ControllerModule, env: Readonly<Record<string, string>>): Program {
  return ({ clientOf, clock, log, random }) => {
    const ports = { clock, log, random };
    const client = clientOf('controller');
    const informer = <T extends KubeObject>(resource: ResourceRef, onChange?: ChangeHandler<T>): Informer<T> => {
      const started = createInformer<T>({ ...ports, client, resource });
      // The handler is wrapped so that its exceptions become unhandled errors, which the verdict shows. An informer
      // would only log them.
      if (onChange !== undefined) started.onChange((...change) => void (async () => onChange(...change))());
      started.start();
      return started;
    };
    void (async () => start({ ...ports, client, env, informer }))();
  };
}
