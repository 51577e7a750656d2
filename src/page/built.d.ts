/** Modules that the build adds to the page (.build/page.ts). */
declare module '*.css';

/** The state machines and state tables, as graph data (actors/chart.ts). */
declare module 'virtual:lives' {
  interface Graph {
    initial: string;
    states: {
      name: string;
      group?: string;
      waitsFor: string;
      isSettled: boolean;
      isChoice: boolean;
      actions: string[];
    }[];
    arrows: { from: string; to: string; event?: string; guard?: string; isEntering: boolean; actions: string[] }[];
  }
  const lives: Record<string, Graph>;
  export default lives;
  export type { Graph };
}
