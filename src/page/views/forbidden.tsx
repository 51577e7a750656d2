/** Shows an action that the user may not perform, with a link to the subjects who may. */
import type { JSX } from 'preact';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { viewHref } from '../route.ts';
import { pluralizeKind } from '../parts/words.ts';

export function ForbiddenNotice(props: {
  verb: string;
  kind: DiscoveredKind;
  namespace?: string | undefined;
  status: number;
  why: string;
}): JSX.Element {
  const { verb, kind, namespace, status, why } = props;
  const isForbidden = status === 403;
  const { group, resource } = kind;
  const where = kind.isNamespaced ? (namespace ? ` in ${namespace}` : ' in all namespaces') : '';
  return (
    <NoticeBox tone={isForbidden ? 'wait' : 'bad'}>
      {isForbidden ? (
        <>
          You may not {verb} {pluralizeKind(kind.kind)}
          {where}. {kind.isNamespaced && !namespace && 'Select a namespace that you have access to. '}
          <a href={viewHref('access', { verb, group, resource, ns: namespace })}>Who can?</a>
        </>
      ) : (
        why
      )}
    </NoticeBox>
  );
}
