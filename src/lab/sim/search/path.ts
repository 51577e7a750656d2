/** A linked list of steps, which shares its prefix with the lists that branch off from it. */
export type SearchPath<Step> =
  | { readonly step: Step; readonly before: SearchPath<Step>; readonly length: number }
  | undefined;

export const extendSearchPath = <Step>(before: SearchPath<Step>, step: Step): SearchPath<Step> => ({
  step,
  before,
  length: searchPathLength(before) + 1,
});

export const searchPathLength = <Step>(path: SearchPath<Step>): number => path?.length ?? 0;

export function searchPathSteps<Step>(path: SearchPath<Step>): Step[] {
  const steps: Step[] = [];
  for (let at = path; at !== undefined; at = at.before) steps.push(at.step);
  return steps.reverse();
}
