/** Makes the compiler check the targets of a chart that is written with xstate's `setup`, which accepts any string. */

interface Setup {
  createStateConfig: (config: never) => unknown;
}

/** Restricts xstate's type of a transition, or of a list of them, to these targets. */
type WithTargets<T, State> = T extends string
  ? State
  : T extends readonly (infer One)[]
    ? readonly WithTargets<One, State>[]
    : T & { readonly target?: State };

type EventsWithTargets<On, State> = { readonly [Event in keyof On]: WithTargets<On[Event], State> };

type StateWithTargets<Config, State> = {
  readonly [Key in keyof Config & ('entry' | 'on')]?: Key extends 'on'
    ? EventsWithTargets<Config[Key], State>
    : Config[Key];
};

/** The `states` of a flat chart: exactly these, with entry actions and transitions among them. Use it with `satisfies`. */
export type CheckedStates<S extends Setup, State extends string> = Record<
  State,
  StateWithTargets<Parameters<S['createStateConfig']>[0], State>
>;
