/** A button that lets the user choose files. */
import type { ComponentChildren, JSX } from 'preact';

export function FileButton(props: {
  children: ComponentChildren;
  accept?: string;
  isMany?: boolean;
  /** What a screen reader says, where the text alone is not enough. */
  label?: string;
  isQuiet?: boolean;
  open: (files: File[]) => void;
}): JSX.Element {
  const { children, accept, isMany = false, label, isQuiet = false, open } = props;
  return (
    <label class={isQuiet ? 'button quiet' : 'button'}>
      {children}
      <input
        type="file"
        aria-label={label}
        class="hidden"
        accept={accept}
        multiple={isMany}
        onChange={({ currentTarget }) => {
          const files = [...(currentTarget.files ?? [])];
          // Otherwise the browser says nothing when the same file is chosen again, after the user has written it again.
          currentTarget.value = '';
          open(files);
        }}
      />
    </label>
  );
}
