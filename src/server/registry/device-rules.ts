/**
 * Rules of resource.k8s.io beyond those of the type table: CEL selectors must compile, and adminAccess needs a permitted
 * namespace.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { compileDeviceSelector, DEVICE_SELECTOR_LENGTH_MAX } from '#src/api/cel/device-selector.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type {
  DeviceClass,
  DeviceSelector,
  ResourceClaim,
  ResourceClaimSpec,
  ResourceClaimTemplate,
} from '#src/api/objects/devices.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { requireBuiltInKind } from './admission/attributes.ts';
import { objectStoreKey } from './keys.ts';
import { decodeObjectAsKind, type NamedObject } from './reads/raw.ts';

const NAMESPACES = requireBuiltInKind('', 'v1', 'namespaces');
/** The label of a namespace whose claims may have `adminAccess` (KEP-5018). */
const ADMIN_ACCESS = 'resource.kubernetes.io/admin-access';

/** Validates the changed fields of a resource.k8s.io object. Does nothing for other kinds. */
export function validateDeviceResourceFields(
  { view, kind }: { view: StoreView; kind: ApiKind },
  object: NamedObject,
  current: NamedObject | undefined,
): StatusCause[] {
  if (kind.group !== 'resource.k8s.io' || kind.custom !== undefined) return [];
  const specOf = (one: NamedObject | undefined): unknown => (one as { spec?: unknown } | undefined)?.spec;
  if (deepEqual(specOf(object), specOf(current))) return [];
  const causes = new ValidationCauses();
  if (kind.kind === 'DeviceClass') validateSelectors(causes, 'spec.selectors', (object as DeviceClass).spec?.selectors);
  const claim =
    kind.kind === 'ResourceClaim'
      ? { field: 'spec', spec: (object as ResourceClaim).spec }
      : kind.kind === 'ResourceClaimTemplate'
        ? { field: 'spec.spec', spec: (object as ResourceClaimTemplate).spec?.spec }
        : undefined;
  if (claim?.spec !== undefined) {
    const isAdmin = (): boolean => {
      const value = view.get(objectStoreKey(NAMESPACES, undefined, object.metadata.namespace ?? ''));
      return value !== undefined && decodeObjectAsKind(NAMESPACES, value).metadata.labels?.[ADMIN_ACCESS] === 'true';
    };
    validateClaim(causes, claim.field, claim.spec, isAdmin);
  }
  return causes.list;
}

function validateClaim(causes: ValidationCauses, field: string, spec: ResourceClaimSpec, isAdmin: () => boolean): void {
  for (const [index, { exactly, firstAvailable = [] }] of (spec.devices?.requests ?? []).entries()) {
    const at = `${field}.devices.requests[${index}]`;
    validateSelectors(causes, `${at}.exactly.selectors`, exactly?.selectors);
    if (exactly?.adminAccess === true && !isAdmin())
      causes.forbidden(
        `${at}.exactly.adminAccess`,
        `admin access to devices requires the \`${ADMIN_ACCESS}: true\` label on the containing namespace`,
      );
    for (const [place, { selectors }] of firstAvailable.entries())
      validateSelectors(causes, `${at}.firstAvailable[${place}].selectors`, selectors);
  }
}

function validateSelectors(causes: ValidationCauses, field: string, selectors: readonly DeviceSelector[] = []): void {
  for (const [index, { cel }] of selectors.entries()) {
    const at = `${field}[${index}].cel.expression`;
    const expression = cel?.expression ?? '';
    if (expression === '') continue;
    if (expression.length > DEVICE_SELECTOR_LENGTH_MAX) {
      causes.tooLong(at, DEVICE_SELECTOR_LENGTH_MAX);
      continue;
    }
    const compiled = compileDeviceSelector(expression);
    if (!compiled.ok)
      causes.invalid(at, expression, `compilation failed: ${compiled.errors.map(({ text }) => text).join('\n')}`);
  }
}
