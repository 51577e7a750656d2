/**
 * The laboratory (`kontiki lab`) runs experiments. An experiment is a YAML file of one of four kinds, which this module
 * tells apart: a real application under faults, a user's controller under faults, a story (a scripted scenario of API
 * writes, whose states are checked), or a measurement that compares variants. An engine, such as the model checker or
 * the simulator, runs the experiment and reports what it has checked and found, and verdict/ turns that evidence into
 * the outcome.
 * Owns: the files' formats, the engines and their reports. Only real/ opens files and starts processes.
 * Read next: verdict/verdict.ts; then application/, controllers/, story/ or measurement/, one for each kind.
 */
import { isMap } from 'yaml';
import { parseSingleYamlDocument } from '#src/base/yaml-document.ts';
import { isApplicationExperiment } from './application/experiment.ts';
import { EXPERIMENT_CHARACTERS_MAX, topLevelFieldNames } from './fields.ts';

export const EXPERIMENT_KINDS = {
  application: 'an experiment on an application',
  controller: 'an experiment on a controller',
  story: 'a story',
  measurement: 'a measurement',
};

/** Tells the kind of an experiment by its fields. */
export function experimentKindOf(text: string): keyof typeof EXPERIMENT_KINDS {
  const fields = new Set(topLevelFieldNames(text));
  if (isApplicationExperiment(text)) return 'application';
  if (fields.has('controller') || fields.has('finding') || hasControllerInVariants(text)) return 'controller';
  const isMeasured = ['tier', 'vary', 'measures'].some((name) => fields.has(name));
  return !isMeasured && (fields.has('story') || fields.has('setup')) ? 'story' : 'measurement';
}

function hasControllerInVariants(text: string): boolean {
  const variants = parseSingleYamlDocument(text, EXPERIMENT_CHARACTERS_MAX).document.get('variants');
  return isMap(variants) && variants.items.some(({ value }) => isMap(value) && value.has('controller'));
}

export function namesReconcileFunction(text: string): boolean {
  const { document } = parseSingleYamlDocument(text, EXPERIMENT_CHARACTERS_MAX);
  const variants = document.get('variants');
  const owners = [document.contents, ...(isMap(variants) ? variants.items.map(({ value }) => value) : [])];
  return owners.some((owner) => isMap(owner) && owner.hasIn(['controller', 'reconcile']));
}
