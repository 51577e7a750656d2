/**
 * DefaultIngressClass: a new Ingress that names no class gets the default class, or the newest default if there are
 * several.
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import { requireBuiltInKind, type AdmissionPlugin } from './attributes.ts';

const INGRESSES = requireBuiltInKind('networking.k8s.io', 'v1', 'ingresses');
const CLASSES = requireBuiltInKind('networking.k8s.io', 'v1', 'ingressclasses');

export const defaultIngressClassPlugin: AdmissionPlugin = {
  name: 'DefaultIngressClass',
  mutate({ core, view, operation, kind, object }) {
    if (operation !== 'CREATE' || kind !== INGRESSES) return;
    const { metadata, spec } = object as Ingress;
    const named = spec?.ingressClassName ?? metadata?.annotations?.['kubernetes.io/ingress.class'];
    if (spec === undefined || named !== undefined) return;
    const [newest] = core.objectCache
      .all(view, CLASSES)
      .filter((one) => one.metadata.annotations?.['ingressclass.kubernetes.io/is-default-class'] === 'true')
      .toSorted((a, b) => (b.metadata.creationTimestamp ?? '').localeCompare(a.metadata.creationTimestamp ?? ''));
    if (newest?.metadata.name !== undefined) spec.ingressClassName = newest.metadata.name;
  },
};
