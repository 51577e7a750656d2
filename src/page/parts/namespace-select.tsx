/** A choice among the namespaces that the user may see. */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { sharedLiveTable } from '../cluster/live-table.ts';
import { navigateTo } from '../route.ts';
import { usePolledApiPath } from './polled.ts';
import { useRerenderOnChange } from './store.ts';

const NAMESPACES = '/api/v1/namespaces';
const OWN_EVERY_MS = 60_000;

/**
 * A hook that returns the namespace names. `own` is set if the user may not list Namespaces, and holds those in which
 * the user may see something.
 */
export function useNamespaces(): { names: readonly string[]; own: readonly string[] | undefined } {
  const table = sharedLiveTable(NAMESPACES);
  useRerenderOnChange((redraw) => table.onChange(redraw), [table]);
  const own = usePolledApiPath<string[]>(
    table.state === 'refused' ? '/ui/api/namespaces' : undefined,
    OWN_EVERY_MS,
  ).value;
  return { names: own ?? table.rows.map(({ name }) => name), own };
}

export function NamespaceSelect(props: {
  names: readonly string[];
  chosen: string;
  /** The field's name in a form. */
  name?: string;
  change?: (namespace: string) => void;
}): JSX.Element {
  const { names, chosen, name, change } = props;
  return (
    <select
      aria-label="Namespace"
      name={name}
      value={chosen}
      onChange={({ currentTarget }) => change?.(currentTarget.value)}
    >
      <option value="">all namespaces</option>
      {(names.includes(chosen) || chosen === '' ? names : [chosen, ...names]).map((one) => (
        <option key={one} value={one}>
          {one}
        </option>
      ))}
    </select>
  );
}

/**
 * A selector that switches to the same view in another namespace. `of` is the resource listed there, by default Pods.
 */
export function NamespaceSwitcher(props: {
  chosen: string;
  hrefOf: (namespace: string) => string;
  of?: { group: string; resource: string };
}): JSX.Element {
  const { chosen, hrefOf, of: { group, resource } = { group: '', resource: 'pods' } } = props;
  const { names, own } = useNamespaces();
  const path = `/ui/api/namespaces?${new URLSearchParams({ group, resource }).toString()}`;
  const listed = usePolledApiPath<string[]>(own === undefined || chosen !== '' ? undefined : path, OWN_EVERY_MS).value;
  // A user who may not list Namespaces starts in the first namespace in which they can see something.
  const first = listed === undefined ? undefined : (listed[0] ?? own?.[0]);
  useEffect(() => {
    if (chosen === '' && first !== undefined) navigateTo(hrefOf(first), { isSame: true });
  }, [chosen, first]);
  return <NamespaceSelect names={names} chosen={chosen} change={(ns) => navigateTo(hrefOf(ns))} />;
}
