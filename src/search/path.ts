/** A linked list of steps, which shares its prefix with the lists that branch off from it. */
export type SimStepChain<Step> =
  | { readonly step: Step; readonly before: SimStepChain<Step>; readonly length: number }
  | undefined;

export const extendSimStepChain = <Step>(before: SimStepChain<Step>, step: Step): SimStepChain<Step> => ({
  step,
  before,
  length: simStepChainLength(before) + 1,
});

export const simStepChainLength = <Step>(path: SimStepChain<Step>): number => path?.length ?? 0;

export function simStepChainToArray<Step>(path: SimStepChain<Step>): Step[] {
  const steps: Step[] = [];
  for (let at = path; at !== undefined; at = at.before) steps.push(at.step);
  return steps.reverse();
}
