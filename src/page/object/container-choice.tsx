/** Chooses one of a Pod's containers. A Pod with a single one needs no choice. */
import type { JSX } from 'preact';

export function ContainerPicker(props: {
  names: readonly string[];
  chosen: string;
  choose: (name: string) => void;
}): JSX.Element | null {
  const { names, chosen, choose } = props;
  if (names.length < 2) return null;
  return (
    <select aria-label="Container" value={chosen} onChange={({ currentTarget }) => choose(currentTarget.value)}>
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}
