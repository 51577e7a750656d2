/** The project's logo: a raft with its sail. */
import type { JSX } from 'preact';

export function KontikiLogo(): JSX.Element {
  return (
    <svg class="raft" viewBox="0 0 32 32" aria-hidden="true">
      <path
        class="sail"
        d="M15 3h2v2.4c4.6.7 7.6 2.3 8.6 4.1-.9 3.4-.9 6.6 0 9.8-5.6-1.5-13.6-1.5-19.2 0 .9-3.2.9-6.4 0-9.8 1-1.8 4-3.4 8.6-4.1z"
      />
      <path class="mast" d="M15 18.6h2V23h-2z" />
      <path class="hull" d="M3 23h26l-2.4 3H5.4z" />
      <path
        class="sea"
        d="M2 29.2c2.3 0 2.3-1.2 4.7-1.2s2.3 1.2 4.6 1.2 2.4-1.2 4.7-1.2 2.3 1.2 4.7 1.2 2.3-1.2 4.6-1.2 2.4 1.2 4.7 1.2"
      />
    </svg>
  );
}
