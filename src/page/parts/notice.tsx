/** A message about a problem and its remedy. */
import type { ComponentChildren, JSX } from 'preact';
import { formatCountWithNoun } from './amounts.ts';
import { StatusIcon, type StatusTone } from './state.tsx';

export function NoticeBox({ tone = 'bad', children }: { tone?: StatusTone; children: ComponentChildren }): JSX.Element {
  return (
    <div class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <StatusIcon tone={tone} />
      <div>{children}</div>
    </div>
  );
}

/**
 * Tells the user what a view leaves out, for lack of permission or because there is too much, so that a partial view is
 * not mistaken for a complete one.
 */
export function IncompleteViewNotice(props: {
  now: { hidden: readonly string[]; cut: Readonly<Record<string, number>> };
  /** The resource that the user must be able to read for the view to show anything. */
  needs: string;
  namespace: string;
}): JSX.Element {
  const { now, needs, namespace } = props;
  const others = now.hidden.filter((one) => one !== needs);
  return (
    <>
      {now.hidden.includes(needs) && (
        <NoticeBox tone="wait">
          You may not list {needs}{' '}
          {namespace === '' ? 'in all namespaces. Select one that you have access to.' : `in ${namespace}.`}
        </NoticeBox>
      )}
      {Object.entries(now.cut).map(([list, all]) => (
        <p key={list} class="soft">
          There are {formatCountWithNoun(all, 'row')} of {list}; choose a namespace to see the others.
        </p>
      ))}
      {others.length > 0 && <p class="soft">Hidden or incomplete because of your permissions: {others.join(', ')}.</p>}
    </>
  );
}
