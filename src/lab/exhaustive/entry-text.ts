/**
 * Formats the model checker's findings about a user's reconciler so that each fits one screen, and saves each with its
 * whole trace.
 */
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import type { StoryModel } from '#src/search/model-checker/model.ts';
import { StoryRun } from '#src/search/model-checker/run.ts';
import type { StepEvent } from '#src/search/model-checker/state.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { isFaultStep } from '#src/search/model-checker/whole-runs/deviations.ts';
import { type TakenStep, tellActorStep } from '#src/search/model-checker/words.ts';
import { type EntryWitness, type FindingEntry, objectOf } from './entries.ts';

/** The other entries have their steps only in their files. */
const TRACES_SHOWN = 3;
const STEPS_SHOWN = 14;
const ALIKE_STEPS_SHOWN = 2;
const MESSAGES_SHOWN = 3;
const LINE_CHARACTERS_MAX = 220;

export interface EntryTelling {
  readonly model: StoryModel;
  /** Saves a counterexample, and returns the command that replays it. */
  readonly save: (cause: string, counterexample: object) => Promise<string>;
  /** Returns the fields from which a replay takes the run, and the lines that say how it went. */
  readonly replayOf: (witness: EntryWitness, isShown: boolean) => Promise<{ saved: object; lines: string[] }>;
}

export const describeCauses = (causes: readonly string[]): string =>
  `deviations: ${causes.join('; ') || 'none, this is the calm run'}`;

export const numberedLine = (line: string, at: number): string => `${String(at + 1).padStart(4)}. ${line}`;

export async function tellEntries(entries: readonly FindingEntry[], telling: EntryTelling): Promise<LabFinding[]> {
  const { model, save, replayOf } = telling;
  const shown: EntryWitness[] = [];
  const findings: LabFinding[] = [];
  for (const { cause, isAccepted, witnesses } of entries) {
    const [witness, ...others] = witnesses as [EntryWitness, ...EntryWitness[]];
    if (isAccepted) {
      findings.push({ cause, message: witness.broken.message });
      continue;
    }
    const { told, broken } = await tellRun(model, witness);
    const isRepeated = shown.some(
      ({ steps, broken: one }) =>
        steps === witness.steps || (one.rule === broken.rule && objectOf(one) === objectOf(witness.broken)),
    );
    const isShown = !isRepeated && shown.length < TRACES_SHOWN;
    if (isShown) shown.push(witness);
    const { saved, lines } = await replayOf(witness, isShown);
    const { story } = model;
    const { other, owner, error } = witness.broken.about ?? {};
    const again = await save(cause, {
      // Its run may break other checks on the way, at which a replay must not stop.
      setup: { ...story, reconciler: { ...story.reconciler!, only: broken.cause } },
      ...saved,
      broken: { rule: broken.rule, cause: broken.cause, message: broken.message, other, owner, error },
      isCalm: witness.causes.length === 0,
      trace: told.map((one, at) => numberedLine(tellActorStep(story, one), at)),
    });
    const more = others.length > MESSAGES_SHOWN ? [`and ${others.length - MESSAGES_SHOWN} more`] : [];
    const also = others.slice(0, MESSAGES_SHOWN).map(({ broken: one }) => `also ${one.rule}: ${one.message}`);
    const steps = isShown ? tellBriefly(story, told, objectOf(witness.broken)) : [];
    findings.push({
      cause,
      message: `${broken.rule}: ${broken.message}`,
      lines: [...(isShown ? [...also, ...more] : []), describeCauses(witness.causes), ...lines, ...steps],
      again,
    });
  }
  return findings;
}

/** The search keeps no events, so only a replay can say what the steps do, and what goes wrong in a cycle. */
async function tellRun(model: StoryModel, witness: EntryWitness) {
  const { rule, cause = rule, message } = witness.broken;
  if (witness.told !== undefined) return { told: witness.told, broken: { rule, cause, message } };
  // A live process can take only those steps again that it has just taken. A calm run's steps need no names.
  const run = new StoryRun(model.story.reconciler?.isLive === true ? await model.restart() : model);
  const told: TakenStep[] = [];
  for (const step of witness.steps) if (await run.take(step)) told.push(run.last!);
  const isCycle = witness.steps.at(-1)?.do === 'repeat' && run.broken?.cause === cause;
  return { told, broken: { rule, cause, message: isCycle ? run.broken!.message : message } };
}

const isStaleRead = (event: StepEvent): boolean => event.type === 'said' && event.text.endsWith('in an old cache');
const isRoutine = (event: StepEvent): boolean =>
  event.type === 'said' &&
  !isStaleRead(event) &&
  /^(?:reads |finds no |its write changes nothing|returns$)/.test(event.text);

const withoutReadName = (event: StepEvent): StepEvent =>
  event.type === 'said' && isStaleRead(event) ? { ...event, text: event.text.replace(/\/\S+/, '') } : event;

/** Keeps the steps of the user, the faults, and what the operator did. Those that concern `object` go last. */
function tellBriefly(story: ActorStory, told: readonly TakenStep[], object: string): string[] {
  const name = object.replace(/\*.*/, '');
  const lastOwn = told.findLast(({ step }) => step.do === 'reconciler-acts' && step.of?.startsWith(name) === true);
  const shapes = new Map<string, number>();
  const rows = told.flatMap((taken, at) => {
    const { step } = taken;
    const events = taken.events.filter((event) => !isRoutine(event) || taken === lastOwn).map(withoutReadName);
    const isDeviation = ['user', 'heal', 'repeat', 'former-write-arrives'].includes(step.do) || isFaultStep(step);
    const isOwn = step.do.startsWith('reconciler-') || step.do === 'former-acts';
    if (!isDeviation && !(isOwn && events.some(({ type }) => type !== 'seen'))) return [];
    const line = tellActorStep(story, { ...taken, events }).replace(/ \[\d+ Pods?, [^\]]*\]$/, '');
    const shape = line.replaceAll(/\d+/g, '');
    shapes.set(shape, (shapes.get(shape) ?? 0) + 1);
    if (!isDeviation && shapes.get(shape)! > ALIKE_STEPS_SHOWN) return [];
    const isWrite = events.some((event) => event.type === 'stored' && event.slot.title.startsWith(name));
    const weight = isDeviation ? 3 : Number(isWrite || taken === lastOwn) + Number(events.some(isStaleRead));
    return { at, weight, line: line.length > LINE_CHARACTERS_MAX ? `${line.slice(0, LINE_CHARACTERS_MAX)}…` : line };
  });
  const kept = rows.toSorted((a, b) => b.weight - a.weight || b.at - a.at).slice(0, STEPS_SHOWN);
  const left = told.length - kept.length;
  return [
    ...kept.sort((a, b) => a.at - b.at).map(({ line, at }) => numberedLine(line, at)),
    ...(left > 0 ? [`the replay and its file have ${left} more ${left === 1 ? 'step' : 'steps'}`] : []),
  ];
}
