/** Validates a saved run of the world `actors`. */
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
} from '#src/base/validators.ts';
import { recordWithSameValue, type SimCaseFileSchema, wholeNumberValidator } from '#src/search/case-fields.ts';
import { ACTOR_STEP_NAMES } from './steps.ts';
import {
  ACTOR_FAULT_NAMES,
  faultCountValidator,
  STORY_FIELD_VALIDATORS,
  storyReplicasValidator,
  storyTargetValidator,
} from './story.ts';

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

const target = storyTargetValidator;
export const ACTORS_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    ...STORY_FIELD_VALIDATORS,
    name: stringValidator,
    setup: listValidator(manifestValidator),
    steps: listValidator(
      taggedUnionValidator('do', {
        apply: { objects: listValidator(manifestValidator) },
        patch: { target, patch: createValidator((text) => typeof text === 'string' && text.startsWith('{'), 'JSON') },
        scale: { target, replicas: storyReplicasValidator },
        image: { target, to: nonEmptyTextValidator },
        ...recordWithSameValue(['undo', 'delete', 'lose'], { target }),
      }),
    ),
    faults: objectValidator(recordWithSameValue(ACTOR_FAULT_NAMES, faultCountValidator)),
    lag: optionalValidator(STORY_FIELD_VALIDATORS.lag),
    maxPods: optionalValidator(STORY_FIELD_VALIDATORS.maxPods),
    lifecycle: optionalValidator(stringValidator),
    invariants: optionalValidator(stringValidator),
  }),
  step: () =>
    objectValidator({
      do: enumValidator(ACTOR_STEP_NAMES),
      of: optionalValidator(stringValidator),
      nth: optionalValidator(wholeNumberValidator),
    }),
};
