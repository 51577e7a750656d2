/** The work-queue items (reconcile requests) of a user's controllers. Each is interned and has a number. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { ObjectPool, ObjectSlot } from '../objects.ts';
import { reconcilerMistake } from './protocol.ts';

export interface ReconcileKey {
  readonly controller?: number | undefined;
  readonly namespace?: string | undefined;
  readonly name: string;
}

export interface ReconcileTask {
  readonly id: number;
  readonly title: string;
  readonly key: ReconcileKey;
  /** The object that the key names; undefined for a controller without a kind of its own. */
  readonly slot: ObjectSlot | undefined;
}

export interface UserController {
  readonly name: string;
  readonly primary: ApiKind | undefined;
}

export class ReconcileTasks {
  readonly #pool: ObjectPool;
  readonly #controllers: readonly UserController[];
  readonly #tasks = new Map<string, ReconcileTask>();

  constructor(pool: ObjectPool, controllers: readonly UserController[]) {
    this.#pool = pool;
    this.#controllers = controllers;
  }

  /** @throws LAB_CONTROLLER. */
  of({ controller = 0, namespace: given = '', name }: ReconcileKey): ReconcileTask {
    const own = this.#controllers[controller];
    if (own === undefined)
      throw reconcilerMistake(
        `'wake' has the controller ${controller}; they are numbered from 0 to ${this.#controllers.length - 1}`,
      );
    const { primary } = own;
    const namespace = primary?.namespaced === false ? '' : given;
    return this.#tasks.getOrInsertComputed(`${controller} ${namespace}/${name}`, () => {
      const slot = primary && this.#pool.slotOf(primary, namespace, name);
      const isFirstOfKind = this.#controllers.find((one) => one.primary === primary) === own;
      const title = slot !== undefined && isFirstOfKind ? slot.title : `${slot?.title ?? name} by ${own.name}`;
      // A program with one controller may take the key's members as its parameters, so it gets no others.
      return { id: this.#tasks.size, title, slot, key: { namespace, name, ...(controller > 0 && { controller }) } };
    });
  }
}
