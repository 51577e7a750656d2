/**
 * Checks the invariants that hold in every state during a measured story, whose steps do not wait for the cluster to
 * settle. It only reads the events of the measurement's own watches, so it changes no figure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ExperimentRunOutcome, MeasuredStorySpec } from '#src/lab/measurement/experiment.ts';
import { StoryChecks } from '#src/search/model-checker/checks.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory, describeUserStep } from '#src/search/model-checker/story.ts';
import { StoryTally } from '#src/search/model-checker/tally.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import { listDisturbed, orderHistory, type StoryMark, StoryWalk } from './history.ts';
import type { RecordedChange } from './recorder.ts';

/** These count on Kubernetes' timers and on knowing each lost node, and a measurement sets the first and hides the second. */
const OF_NODES = ['eviction', 'tolerations'];
/** When so many changes wait, the older half is judged. No watch is that far behind the others. */
const WAITING_CHANGES_MAX = 20_000;

export type StoryJudgement = Pick<ExperimentRunOutcome, 'story'> &
  Partial<Pick<ExperimentRunOutcome, 'ending' | 'why' | 'cause'>>;

export class RunningChecks {
  readonly #story: ActorStory;
  readonly #tally: StoryTally;
  readonly #checks: StoryChecks;
  readonly #walk: StoryWalk;
  readonly #lacksSafeguards: boolean;
  /** The lines of the first violation of each cause. */
  readonly #findings = new Map<string, string[]>();
  #changes: RecordedChange[] = [];
  #marks: StoryMark[] = [];
  #moment = "during 'setup'";

  /** @throws SIM_STORY for a wrong name in `waive`. */
  constructor(
    { setup, steps }: MeasuredStorySpec,
    { waive = [], without = [] }: { waive?: readonly string[] | undefined; without?: readonly string[] | undefined },
  ) {
    // With `real`, the history has all nodes, and not only those that a story names.
    this.#story = { ...ACTOR_STORY_DEFAULTS, name: 'pods', setup, steps, pods: 'real', waive: [...waive, ...OF_NODES] };
    this.#tally = new StoryTally(this.#story);
    this.#checks = new StoryChecks(this.#story, undefined, this.#tally);
    this.#walk = new StoryWalk(this.#story);
    this.#lacksSafeguards = without.length > 0;
  }

  see(change: RecordedChange): void {
    this.#changes.push(change);
    if (this.#changes.length < WAITING_CHANGES_MAX) return;
    this.#judgeUpTo(this.#changes.map(({ revision }) => revision).sort((a, b) => a - b)[WAITING_CHANGES_MAX / 2]!);
  }

  /** Call it before the step is taken. `targets` are the objects that it means, and `revision` is the newest known. */
  noteStep(
    step: StoryStep,
    now: { targets: readonly KubeObject[]; objects: readonly KubeObject[]; revision: number },
  ): void {
    const disturbs = now.targets.flatMap((target) => listDisturbed(step, target, now.objects));
    this.#marks.push({ what: 'step', text: `the user ${describeUserStep(step)}`, revision: now.revision, disturbs });
  }

  /** All changes up to `revision` must have been seen. */
  judge(revision: number): StoryJudgement {
    this.#judgeUpTo(revision);
    const checks = this.#tally.checks().filter(({ applied }) => applied > 0);
    const story = { checks, doubts: [], accepted: [] };
    const [first] = this.#findings;
    if (first === undefined) return { story };
    // Whoever switches a safeguard off wants to measure the damage.
    if (this.#lacksSafeguards) return { story: { ...story, brokenOnPurpose: [...this.#findings.keys()] } };
    return { story, ending: 'unsafe', cause: first[0], why: first[1] };
  }

  #judgeUpTo(last: number): void {
    const isDue = ({ revision }: { revision: number }): boolean => revision <= last;
    const history = orderHistory(this.#story, this.#changes.filter(isDue), this.#marks.filter(isDue));
    this.#changes = this.#changes.filter((one) => !isDue(one));
    this.#marks = this.#marks.filter((one) => !isDue(one));
    for (const entry of history) {
      this.#walk.pass(entry);
      if ('what' in entry) this.#moment = `after ${entry.text}`;
      const judgement = this.#tally.judge(this.#walk.ask(this.#checks, { isQuiet: false }));
      this.#tally.count(judgement, this.#walk.facts);
      for (const { rule, cause = rule, message } of judgement.violations)
        this.#findings.getOrInsert(cause, [`${rule}: ${message}`, this.#moment]);
    }
  }
}
