/**
 * Creates the actor scope that xstate needs to compute a transition. xstate's own `transition` function creates a
 * complete actor at every step just to obtain this scope.
 */
import { type ActorLogic, type AnyActorScope, type AnyEventObject, createActor, type Snapshot } from 'xstate';
import { assert } from '#src/base/fault.ts';

export function createUnstartedActorScope(): AnyActorScope {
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
