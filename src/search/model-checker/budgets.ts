/**
 * The PodDisruptionBudget controller in the model checker, which runs it as one state machine for each object. In
 * production it is a control loop, because it may have to fetch the scale of a custom resource. What it counts and what
 * wakes it are the same code here.
 */
import { type BudgetPlan, planDisruptionBudget, watchBudgetInputs } from '#actors/controllers/budgets.ts';
import { defineController } from '#actors/controllers/define-controller.ts';
import type { ReconcilePlan } from '#actors/plan.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import { DISRUPTION_BUDGETS } from '#src/api/resources.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import type { PossibleStep } from './steps.ts';
import type { ActorStory } from './story.ts';

type Planner = (nowMs: number) => BudgetPlan | undefined;

export const budgetController = defineController<PodDisruptionBudget, Planner, ReconcilePlan<never>, never>({
  apiVersion: 'policy/v1',
  kind: 'PodDisruptionBudget',
  resource: DISRUPTION_BUDGETS,
  component: 'controllermanager',
  wakes: [watchBudgetInputs],
  observe: (budget, informers) => (nowMs) => planDisruptionBudget(budget, { informers, nowMs }),
  plan(planAt, { nowMs }) {
    const { status, wakeAfterMs } = planAt(nowMs) ?? {};
    return { state: 'counting', intents: [], status, wakeAfterMs };
  },
  life: { counting: { isSettled: true } },
  perform: {},
});

/**
 * An eviction counts the Pods itself, and no controller reads a budget's status. So the moments at which that is written
 * change nothing else, but they multiply the states. By default it is written when all other work is done.
 */
export const writesBudgetsLast = (story: ActorStory): boolean =>
  story.budgets !== 'stepwise' &&
  story.reconciler === undefined &&
  manifestsOfStory(story).some(({ kind }) => kind === 'PodDisruptionBudget') &&
  !story.steps.some((step) => step.do === 'wait' && step.target.startsWith('PodDisruptionBudget/'));

/** Removes the steps of the budgets' controller while anything else is at work. */
export function deferBudgetSteps(steps: PossibleStep[]): void {
  const others = steps.filter(({ step }) => step.of?.startsWith('PodDisruptionBudget') !== true);
  // A Job's Pod may run for any time, so it is not waited for.
  if (others.some(({ step, process }) => process !== undefined && step.do !== 'finish'))
    steps.splice(0, Infinity, ...others);
}
