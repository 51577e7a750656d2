/** A linked list of steps, which shares its prefix with the lists that branch off from it. */
export type Path<Step> = { readonly step: Step; readonly before: Path<Step>; readonly length: number } | undefined;

export const extended = <Step>(before: Path<Step>, step: Step): Path<Step> => ({
  step,
  before,
  length: lengthOf(before) + 1,
});

export const lengthOf = <Step>(path: Path<Step>): number => path?.length ?? 0;

export function stepsOf<Step>(path: Path<Step>): Step[] {
  const steps: Step[] = [];
  for (let at = path; at !== undefined; at = at.before) steps.push(at.step);
  return steps.reverse();
}
