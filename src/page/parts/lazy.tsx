/** Loads a part of the page when it is first needed. */
import type { ComponentType, JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { withRequestRetries } from '../cluster/request.ts';
import { NoticeBox } from './notice.tsx';

export function LazyComponent<Props extends object>(of: {
  load: () => Promise<ComponentType<Props>>;
  props: Props;
  /** Marks a non-essential component: nothing is shown while it is loading, or if it cannot be loaded. */
  isQuiet?: boolean;
}): JSX.Element | null {
  const [part, setPart] = useState<{ view?: ComponentType<Props>; isLost?: true }>({});
  useEffect(() => {
    withRequestRetries(of.load).then(
      (view) => setPart({ view }),
      () => setPart({ isLost: true }),
    );
  }, []);
  const { view: View, isLost } = part;
  // Loading fails after the node was upgraded, since the new release's files have different names.
  if (View === undefined && of.isQuiet) return null;
  if (isLost)
    return (
      <NoticeBox tone="wait">
        This part of the page failed to load. The node may have been upgraded.{' '}
        <button type="button" onClick={() => location.reload()}>
          Reload
        </button>
      </NoticeBox>
    );
  return View === undefined ? <p class="opening">Loading …</p> : <View {...of.props} />;
}
