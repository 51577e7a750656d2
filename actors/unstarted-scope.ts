/**
 * The scope in which a machine makes its transitions, as xstate gives it to the logic of each actor. The library's function
 * `transition` makes a whole actor for each step to get one.
 */
import { type ActorLogic, type AnyActorScope, type AnyEventObject, createActor, type Snapshot } from 'xstate';
import { assert } from '#src/base/fault.ts';

export function unstartedScope(): AnyActorScope {
  let scope: AnyActorScope | undefined;
  const idle: Snapshot<undefined> = { status: 'active', output: undefined, error: undefined };
  const logic: ActorLogic<Snapshot<undefined>, AnyEventObject> = {
    getInitialSnapshot(given) {
      scope = given;
      return idle;
    },
    transition: () => idle,
    getPersistedSnapshot: () => idle,
  };
  createActor(logic);
  assert(scope, 'xstate gives a scope to each actor when it is made');
  return scope;
}
