/** Converts objects to the requested form: complete, as table rows, or metadata only. */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { buildMetaTable, type MetaTable, type TableOptions } from '#src/api/table.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import { negotiatePresentation, type ResponsePresentation } from './negotiate.ts';

export type TableIncludeObjectOption = TableOptions['includeObject'];

export interface ResponsePresenter {
  clock: Clock;
  kind: ApiKind;
  presentation: ResponsePresentation;
  includeObject: TableIncludeObjectOption;
}

export function parseIncludeObjectParam(query: URLSearchParams): TableIncludeObjectOption {
  const text = query.get('includeObject');
  if (text === null || text === '') return 'Metadata';
  if (text === 'None' || text === 'Metadata' || text === 'Object') return text;
  throw badRequest(`unrecognized includeObject value: ${JSON.stringify(text)}`);
}

/** Negotiates the form of the response. @throws ApiError 406 if the server supports none of the requested forms. */
export function requirePresentation(
  accept: string | undefined,
  allowed: ResponsePresentation['form'][],
): ResponsePresentation {
  const found = negotiatePresentation(accept, allowed);
  if (found !== undefined) return found;
  throw new ApiError(
    406,
    'NotAcceptable',
    'only the following media types are accepted: application/json, application/yaml',
    {
      details: {},
    },
  );
}

export function metadataOnlyFormOf(object: KubeObject, version: 'v1' | 'v1beta1'): KubeObject {
  return {
    kind: 'PartialObjectMetadata',
    apiVersion: `meta.k8s.io/${version}`,
    ...(object.metadata === undefined ? {} : { metadata: object.metadata }),
  };
}

/** Returns the bytes that precede the `metadata` bytes in a PartialObjectMetadata. */
export function partialMetadataPrefix(version: 'v1' | 'v1beta1'): Uint8Array {
  return utf8(`{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/${version}","metadata":`);
}

export const PARTIAL_METADATA_SUFFIX = utf8('}');

/** Returns the response body for a single object. */
export function presentSingleObject(presenter: ResponsePresenter, object: KubeObject): unknown {
  const { presentation } = presenter;
  if (presentation.form === 'table') {
    const { resourceVersion } = object.metadata ?? {};
    return buildTableResponse(presenter, [object], {
      listMeta: resourceVersion === undefined ? {} : { resourceVersion },
    });
  }
  return presentation.form === 'metadata' ? metadataOnlyFormOf(object, presentation.version) : object;
}

export function buildTableResponse(
  presenter: ResponsePresenter,
  objects: KubeObject[],
  extra: Pick<TableOptions, 'listMeta' | 'withColumns'>,
): MetaTable {
  const version = presenter.presentation.form === 'table' ? presenter.presentation.version : 'v1';
  return buildMetaTable(presenter.kind, objects, {
    nowMs: presenter.clock.wallMs(),
    includeObject: presenter.includeObject,
    version,
    ...extra,
  });
}
