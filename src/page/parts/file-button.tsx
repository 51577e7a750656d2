/** A button that lets the user choose files. */
import type { ComponentChildren, JSX } from 'preact';

export function FileButton(props: {
  children: ComponentChildren;
  accept?: string;
  isMany?: boolean;
  /** The label for screen readers, if the visible text is not enough. */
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
          // The value is reset; otherwise the browser fires no event when the user picks the same file again after
          // editing it.
          currentTarget.value = '';
          open(files);
        }}
      />
    </label>
  );
}
