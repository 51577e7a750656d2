/** Finds the ConfigMap of each class's ingress-nginx controller in an export, and reads its settings. Pure. */
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { IngressClass } from '#src/api/objects/networking.ts';
import { type TranslatedControllerConfig, translateControllerConfig } from './controller-config.ts';

const INSTANCE_LABEL = 'app.kubernetes.io/instance';
/** Matches the annotations of a class that may refuse requests. */
const PROTECTING = /\/(?:auth-|.*(?:source-range|snippet|modsecurity))/;

const instanceOf = ({ metadata }: IngressClass | ConfigMap): string | undefined => metadata.labels?.[INSTANCE_LABEL];
const keyOf = ({ metadata }: ConfigMap): string => `${metadata.namespace}/${metadata.name}`;

function isOfNginx({ metadata, spec }: IngressClass): boolean {
  const controller = spec?.controller ?? metadata.name ?? '';
  return !controller.includes('traefik') && (spec === undefined || controller.includes('nginx'));
}

const isControllerConfig = ({ metadata: { name = '', labels } }: ConfigMap): boolean =>
  !/(?:tcp|udp|headers|services|leader.*)$/.test(name) &&
  (labels?.['app.kubernetes.io/name']?.includes('ingress-nginx') ??
    /nginx.*controller|ingress-nginx|nginx-configuration/.test(name));

/** Helm gives a class and its ConfigMap the same instance label. */
const mayBelong = (one: IngressClass, config: ConfigMap): boolean =>
  instanceOf(one) === undefined || instanceOf(config) === undefined || instanceOf(one) === instanceOf(config);

/** Returns the settings for each class of ingress-nginx. Those of other controllers have no entry. */
export function readControllerSettings(
  allClasses: readonly IngressClass[],
  configMaps: readonly ConfigMap[],
): Map<IngressClass, TranslatedControllerConfig> {
  const classes = allClasses.filter(isOfNginx);
  const configs = configMaps.filter(isControllerConfig);
  const found = new Map<IngressClass, ConfigMap>();
  const take = (one: IngressClass, [only, second]: readonly ConfigMap[]): void => {
    if (!found.has(one) && only !== undefined && second === undefined) found.set(one, only);
  };
  const freeFor = (one: IngressClass): ConfigMap[] =>
    configs.filter((config) => mayBelong(one, config) && !found.values().some((taken) => taken === config));

  for (const one of classes)
    take(
      one,
      configs.filter((config) => instanceOf(one) !== undefined && instanceOf(config) === instanceOf(one)),
    );
  // The most specific name chooses first: `nginx` is also part of `ingress-nginx-internal-controller`.
  const specificity = ({ metadata: { name = '' } }: IngressClass): number => name.replace('nginx', '').length;
  for (const one of classes.toSorted((a, b) => specificity(b) - specificity(a)))
    take(
      one,
      freeFor(one).filter(({ metadata }) => metadata.name?.includes(one.metadata.name ?? '')),
    );
  // One controller may serve several classes.
  if (configs.length === 1)
    for (const one of classes) {
      const isOfOther = found.keys().some(({ spec }) => spec && one.spec && spec.controller !== one.spec.controller);
      if (!isOfOther)
        take(
          one,
          configs.filter((config) => mayBelong(one, config)),
        );
    }

  return new Map(
    classes.map((one) => {
      const config = found.get(one);
      return [one, config === undefined ? unknownSettings(freeFor(one)) : settingsIn(config)];
    }),
  );
}

function settingsIn(config: ConfigMap): TranslatedControllerConfig {
  const settings = translateControllerConfig(config.data ?? {});
  return { ...settings, notes: [`from ConfigMap ${keyOf(config)}`, ...settings.notes] };
}

/** If one of the ConfigMaps that may be the controller's has a protection, that counts as lost. */
function unknownSettings(candidates: readonly ConfigMap[]): TranslatedControllerConfig {
  const remedy =
    candidates.length === 0
      ? 'add it to the export'
      : `it may be ${candidates.map(keyOf).join(' or ')}; in the file, give it and the IngressClass the same label ${INSTANCE_LABEL}`;
  const notes = [
    `the file has no ConfigMap that is clearly this controller's, so its settings and protections are missing: ${remedy}`,
  ];
  const mayProtect = candidates
    .map(settingsIn)
    .some(
      ({ annotations, losses }) => losses.length > 0 || Object.keys(annotations).some((key) => PROTECTING.test(key)),
    );
  return { annotations: {}, notes, losses: mayProtect ? notes : [], changes: mayProtect ? [] : notes };
}
