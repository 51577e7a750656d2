/** Validates a run that the controllers' model checker has saved for replay. */
import { HOST_SAFEGUARD_NAMES } from '#actors/safeguards.ts';
import { isRecord } from '#src/base/is-record.ts';
import {
  createValidator,
  enumValidator,
  invalidFieldError,
  listValidator,
  mappingValidator,
  nonEmptyTextValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
  taggedUnionValidator,
  type Validator,
  booleanValidator,
  integerRangeValidator,
  mapValidator,
} from '#src/base/validators.ts';
import { recordWithSameValue, type SimCaseFileSchema, wholeNumberValidator } from '#src/search/case-fields.ts';
import { OPERATOR_FAULTS } from '#src/sim/story/operator-faults.ts';
import { CASCADES } from '#src/sim/story/steps.ts';
import { ACTOR_STEP_NAMES } from './steps.ts';
import { ACTOR_FAULT_NAMES } from './story.ts';

/** The registry checks a manifest when the story begins. Reading a story's file has dropped every null from it. */
const manifestValidator: Validator = (value, place) => {
  const refuseNull = (inner: unknown, at: string): void => {
    if (inner === null) throw invalidFieldError(at, inner, 'left out');
    if (Array.isArray(inner)) inner.forEach((item, index) => refuseNull(item, `${at}[${index}]`));
    else if (isRecord(inner)) for (const [name, field] of Object.entries(inner)) refuseNull(field, `${at}.${name}`);
  };
  refuseNull(mappingValidator(value, place), place);
  return value;
};

const targeted = {
  target: nonEmptyTextValidator,
  namespace: optionalValidator(stringValidator),
  selector: optionalValidator(mapValidator(stringValidator)),
};
const json = createValidator((text) => typeof text === 'string' && /^[{"]/.test(text), 'JSON');
const texts = listValidator(nonEmptyTextValidator);
const reconcilerFaults = listValidator(enumValidator(OPERATOR_FAULTS));
const milliseconds = createValidator((ms) => typeof ms === 'number' && ms >= 0, 'a number of milliseconds');

const actorStep = objectValidator({
  do: enumValidator(ACTOR_STEP_NAMES),
  of: optionalValidator(stringValidator),
  nth: optionalValidator(wholeNumberValidator),
});

export const deviationValidator = objectValidator({
  told: wholeNumberValidator,
  after: wholeNumberValidator,
  step: optionalValidator(actorStep),
  slow: optionalValidator(texts),
  isFree: optionalValidator(booleanValidator),
});

export const ACTORS_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    name: stringValidator,
    setup: listValidator(manifestValidator),
    steps: listValidator(
      taggedUnionValidator('do', {
        apply: {
          objects: listValidator(manifestValidator),
          isServerSide: optionalValidator(booleanValidator),
          withNulls: optionalValidator(stringValidator),
        },
        patch: { ...targeted, patch: json, subresource: optionalValidator(stringValidator) },
        scale: { ...targeted, replicas: wholeNumberValidator },
        image: { ...targeted, to: nonEmptyTextValidator },
        delete: { ...targeted, cascade: optionalValidator(enumValidator(Object.keys(CASCADES))) },
        wait: { ...targeted, until: json, timeoutMs: optionalValidator(milliseconds) },
        sleep: { ms: milliseconds },
        load: {
          ...targeted,
          cpuMillis: wholeNumberValidator,
          memoryBytes: integerRangeValidator(0, Number.MAX_SAFE_INTEGER),
        },
        ...recordWithSameValue(['undo', 'lose', 'drain'], targeted),
      }),
    ),
    faults: objectValidator(recordWithSameValue(ACTOR_FAULT_NAMES, wholeNumberValidator)),
    spansRollouts: optionalValidator(booleanValidator),
    needsAllStates: optionalValidator(booleanValidator),
    triesEveryNode: optionalValidator(booleanValidator),
    firstNode: optionalValidator(stringValidator),
    readyPods: optionalValidator(mapValidator(wholeNumberValidator)),
    lag: optionalValidator(wholeNumberValidator),
    maxPods: optionalValidator(wholeNumberValidator),
    schedules: optionalValidator(integerRangeValidator(0, 10)),
    budgets: optionalValidator(enumValidator(['stepwise'])),
    claims: optionalValidator(enumValidator(['stepwise'])),
    nodes: integerRangeValidator(1, 100),
    pods: enumValidator(['instant', 'stepwise', 'real']),
    neverReady: texts,
    without: listValidator(enumValidator(HOST_SAFEGUARD_NAMES)),
    waive: texts,
    require: optionalValidator(texts),
    accept: optionalValidator(texts),
    lifecycle: optionalValidator(stringValidator),
    invariants: optionalValidator(stringValidator),
    reconciler: optionalValidator(
      objectValidator({
        command: texts,
        directory: stringValidator,
        env: mapValidator(stringValidator),
        origin: optionalValidator(objectValidator({ file: stringValidator, variant: stringValidator })),
        isLive: optionalValidator(booleanValidator),
        only: optionalValidator(stringValidator),
        faults: reconcilerFaults,
        ignore: listValidator(
          objectValidator({
            object: stringValidator,
            field: stringValidator,
            faults: optionalValidator(reconcilerFaults),
          }),
        ),
      }),
    ),
  }),
  step: () => actorStep,
};
