/** An object's dependencies: the ConfigMaps, Secrets and other objects that are propagated with it under `propagateDeps`. */
import type { KubeObject } from '#src/api/object.ts';

export interface PropagatedDependency {
  kind: 'ConfigMap' | 'Secret' | 'PersistentVolumeClaim' | 'ServiceAccount';
  name: string;
}

interface Named {
  name?: string;
}

interface KeySource {
  configMapKeyRef?: Named;
  secretKeyRef?: Named;
}

interface Container {
  env?: { valueFrom?: KeySource }[];
  envFrom?: { configMapRef?: Named; secretRef?: Named }[];
}

interface Volume {
  configMap?: Named;
  secret?: { secretName?: string };
  persistentVolumeClaim?: { claimName?: string };
  projected?: { sources?: { configMap?: Named; secret?: Named }[] };
}

export interface DependencyPodSpec {
  containers?: Container[];
  initContainers?: Container[];
  volumes?: Volume[];
  imagePullSecrets?: Named[];
  serviceAccountName?: string;
}

type Found = [PropagatedDependency['kind'], string | undefined];

/** The dependencies of an object, without duplicates and sorted by kind and name. All are in the object's namespace. */
export function propagatedDependenciesOf(object: KubeObject): PropagatedDependency[] {
  const found = [...ofPod(podTemplateOf(object)?.spec ?? {}), ...ofIngress(object)];
  const keys = new Set(found.flatMap(([kind, name]) => (name === undefined || name === '' ? [] : [`${kind}/${name}`])));
  return [...keys].toSorted().map((key) => {
    const slash = key.indexOf('/');
    return { kind: key.slice(0, slash) as PropagatedDependency['kind'], name: key.slice(slash + 1) };
  });
}

export interface DependencyPodTemplate {
  metadata?: KubeObject['metadata'];
  spec?: DependencyPodSpec;
}

/** The object's Pod template, if it has one. */
export function podTemplateOf(object: KubeObject): DependencyPodTemplate | undefined {
  interface Template {
    template?: DependencyPodTemplate;
  }
  const { kind, spec } = object as {
    kind?: string;
    spec?: DependencyPodSpec & Template & { jobTemplate?: { spec?: Template } };
  };
  if (kind === 'Pod') return object as DependencyPodTemplate;
  return spec?.template ?? spec?.jobTemplate?.spec?.template;
}

function ofPod(spec: DependencyPodSpec): Found[] {
  const containers = [...(spec.containers ?? []), ...(spec.initContainers ?? [])];
  const account = spec.serviceAccountName;
  return [
    ...containers.flatMap(ofContainer),
    ...(spec.volumes ?? []).flatMap(ofVolume),
    ...(spec.imagePullSecrets ?? []).map(({ name }): Found => ['Secret', name]),
    ['ServiceAccount', account === 'default' ? undefined : account],
  ];
}

const ofContainer = ({ env = [], envFrom = [] }: Container): Found[] => [
  ...env.flatMap(({ valueFrom }): Found[] => [
    ['ConfigMap', valueFrom?.configMapKeyRef?.name],
    ['Secret', valueFrom?.secretKeyRef?.name],
  ]),
  ...envFrom.flatMap(({ configMapRef, secretRef }): Found[] => [
    ['ConfigMap', configMapRef?.name],
    ['Secret', secretRef?.name],
  ]),
];

const ofVolume = ({ configMap, secret, persistentVolumeClaim, projected }: Volume): Found[] => [
  ['ConfigMap', configMap?.name],
  ['Secret', secret?.secretName],
  ['PersistentVolumeClaim', persistentVolumeClaim?.claimName],
  ...(projected?.sources ?? []).flatMap((source): Found[] => [
    ['ConfigMap', source.configMap?.name],
    ['Secret', source.secret?.name],
  ]),
];

function ofIngress(object: KubeObject): Found[] {
  const { kind, spec } = object as { kind?: string; spec?: { tls?: { secretName?: string }[] } };
  return kind === 'Ingress' ? (spec?.tls ?? []).map(({ secretName }): Found => ['Secret', secretName]) : [];
}
