/** Modules that the build adds to the page (.build/page.ts). */
declare module '*.css';

/** The state machines of the program as data. */
declare module 'virtual:lives' {
  interface Graph {
    initial: string;
    states: { name: string; group?: string; waitsFor: string; isSettled: boolean }[];
    arrows: { from: string; to: string; events: string[] }[];
  }
  const lives: Record<string, Graph>;
  export default lives;
  export type { Graph };
}
