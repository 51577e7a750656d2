/**
 * Renders a trace as a self-contained HTML page: a sequence diagram next to the members' states, which can be stepped
 * through in both directions. Pure.
 */
import { escapeMarkup } from './drawing.ts';
import {
  formatTracedState,
  type RunTrace,
  TRACE_TRUNCATED_NOTE,
  type TracedMemberState,
  type TraceRow,
  traceRowsOf,
} from './trace.ts';

const ROW = 20;
const COLUMN = 176;
const MARGIN = 90;

export function renderTracePage(trace: RunTrace): string {
  const { members, title, isCut } = trace;
  const rows = traceRowsOf(trace);
  const height = yOf(rows.length + 1);
  const width = MARGIN + members.length * COLUMN;
  const sentAt = new Map(rows.flatMap(({ step, isArrival }, i) => (isArrival ? [] : [[step, i] as const])));
  const places = rows.map((row, i) => ({ i, members, width, sentAt: sentAt.get(row.step) ?? i }));
  // Texts are drawn after all arrows, so that no arrow covers them.
  const arrows = rows.map((row, i) => arrowOf(row, places[i]!));
  const marks = rows.map((row, i) => markOf(row, places[i]!));
  const lifelines = members.map((_, i) => `<line class="life" x1="${xOf(i)}" x2="${xOf(i)}" y1="0" y2="${height}"/>`);
  // The member state change of each row, which the page's script accumulates.
  const changes = rows.map(({ step }) =>
    step.type === 'state' ? [members.indexOf(step.member), formatTracedState(step.state), classOf(step.state)] : 0,
  );
  const faults = rows.flatMap(({ step }, i) => (step.type === 'fault' ? [i] : []));
  const verdict = rows.findLastIndex(({ step }) => step.type === 'fault' && step.isVerdict === true);
  const data = { changes, faults, verdict, times: rows.map(({ atMs }) => atMs.toFixed(2)) };
  const heads = members.map((id) => `<th>${escapeMarkup(id)}</th>`).join('');
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>${escapeMarkup(title)}</title><style>${STYLE}</style></head><body>
<header><div class="bar"><h1>${escapeMarkup(title)}</h1><nav>${CONTROLS.map(([key, label, meaning]) => `<button data-key="${key}" title="${meaning}">${label}</button>`).join('')}<output id="place"></output></nav></div>
<table><tr><th>ms</th>${heads}</tr><tr id="states"><td></td>${members.map(() => '<td></td>').join('')}</tr></table></header>
<svg width="${width}" height="${height}" id="steps"><defs><marker id="arrow" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="7" markerHeight="7" orient="auto"><path d="M0 0L8 4L0 8z"/></marker></defs>
<rect id="here" x="0" y="0" width="${width}" height="${ROW}"/>${lifelines.join('')}${arrows.join('')}${marks.join('\n')}</svg>
${isCut ? `<p>${escapeMarkup(TRACE_TRUNCATED_NOTE)}</p>` : ''}
<script>const data=${JSON.stringify(data).replaceAll('<', '\\u003c')},ROW=${ROW};
${SCRIPT}</script></body></html>
`;
}

const xOf = (member: number): number => MARGIN + member * COLUMN + COLUMN / 2;
const yOf = (row: number): number => (row + 1) * ROW;

interface Place {
  /** The row's index. `sentAt` is the row in which its message was sent. */
  i: number;
  sentAt: number;
  members: readonly string[];
  width: number;
}

function arrowOf({ step, isArrival }: TraceRow, { i, members, sentAt }: Place): string {
  if (step.type !== 'message') return '';
  const from = xOf(members.indexOf(step.from));
  const to = xOf(members.indexOf(step.to));
  const title = `<title>${escapeMarkup(step.text)}</title>`;
  if (isArrival)
    return `<line class="sent" x1="${from}" y1="${yOf(sentAt)}" x2="${to}" y2="${yOf(i)}" marker-end="url(#arrow)">${title}</line>`;
  if (step.arrivesMs !== undefined) return '';
  const end = from + Math.sign(to - from) * 50;
  return `<line class="lost" x1="${from}" y1="${yOf(i)}" x2="${end}" y2="${yOf(i) + 6}">${title}</line>`;
}

function markOf({ atMs, step, isArrival }: TraceRow, { i, members, width }: Place): string {
  const y = yOf(i);
  const time = `<text class="time" x="${MARGIN - 12}" y="${y + 4}">${atMs.toFixed(2)}</text>`;
  if (step.type === 'fault') {
    const sign = step.isVerdict === true ? '✘' : '⚡';
    return `${time}<rect class="fault" x="${MARGIN}" y="${y - 9}" width="${width - MARGIN}" height="18"/><text x="${MARGIN + 6}" y="${y + 4}">${sign} ${escapeMarkup(step.text)}</text>`;
  }
  if (step.type === 'state') {
    const x = xOf(members.indexOf(step.member));
    return `${time}<circle class="${classOf(step.state)}" cx="${x}" cy="${y}" r="5"/><text class="on" x="${x + 9}" y="${y + 4}">${escapeMarkup(formatTracedState(step.state))}</text>`;
  }
  if (isArrival) return time;
  const from = xOf(members.indexOf(step.from));
  const side = Math.sign(xOf(members.indexOf(step.to)) - from);
  const lost =
    step.arrivesMs === undefined
      ? `<text class="lost" x="${from + side * 56}" y="${y + 10}" text-anchor="middle">✗</text>`
      : '';
  const anchor = side > 0 ? 'start' : 'end';
  return `${time}${lost}<text class="message" x="${from + side * 7}" y="${y - 3}" text-anchor="${anchor}">${escapeMarkup(step.text)}</text>`;
}

/** The page's controls, each as key, button label and description. */
const CONTROLS = [
  ['Home', '|◀', 'to the first step (Home)'],
  ['N', '⚡ ◀', 'to the fault before (N)'],
  ['ArrowLeft', '◀', 'a step back (left arrow; Page Up: 20)'],
  ['ArrowRight', '▶', 'a step on (right arrow; Page Down: 20)'],
  ['n', '▶ ⚡', 'to the next fault (n)'],
  ['v', '✘', 'to what the run was ended for (v)'],
  ['End', '▶|', 'to the last step (End)'],
] as const;

const classOf = (state: TracedMemberState | undefined): string => state?.role ?? 'down';

const STYLE = `:root{color-scheme:light dark;--ink:#111;--paper:#fff;--quiet:#595959;--line:#ccc;--here:#fff1a8;--fault:#ffe0cc;--sent:#0072b2;--lost:#b84a00}
@media(prefers-color-scheme:dark){:root{--ink:#e6e6e6;--paper:#16181c;--quiet:#a5a9b2;--line:#43474f;--here:#4a4416;--fault:#5a2f17;--sent:#56b4e9;--lost:#ff9b66}}
body{font:13px system-ui,sans-serif;margin:0;color:var(--ink);background:var(--paper);min-width:max-content}
header{position:sticky;top:0;background:var(--paper);border-bottom:1px solid var(--line);padding:.4rem 0}
.bar{position:sticky;left:0;width:min(100vw,60rem);box-sizing:border-box;padding:0 .6rem}h1{font-size:1rem;margin:.1rem 0 .4rem}
nav{display:flex;flex-wrap:wrap;gap:.3rem;align-items:center}button{font:inherit;min-width:2.4rem;padding:.2rem .5rem}output{color:var(--quiet);margin-left:.5rem}
table{border-collapse:collapse;table-layout:fixed;width:0;margin-top:.4rem}td,th{width:${COLUMN}px;padding:.15rem 0;text-align:center;white-space:nowrap}
th:first-child,td:first-child{width:${MARGIN}px}td.leader{background:#009e7355}td.candidate,td.preCandidate{background:#e69f0055}td.follower{background:#0072b233}td.down{background:#88888855}
svg{font:11px system-ui,sans-serif;cursor:pointer;display:block}svg text{fill:var(--ink)}svg .time{fill:var(--quiet);text-anchor:end}svg .message{fill:var(--quiet)}
svg .on,svg .message{paint-order:stroke;stroke:var(--paper);stroke-width:3px}#here{fill:var(--here)}.fault{fill:var(--fault)}.life{stroke:var(--line)}.sent{stroke:var(--sent)}marker path{fill:var(--sent)}
line.lost{stroke:var(--lost);stroke-dasharray:4 2}svg text.lost{fill:var(--lost)}circle{fill:#888}circle.leader{fill:#009e73}circle.candidate,circle.preCandidate{fill:#e69f00}circle.follower{fill:var(--sent)}`;

const SCRIPT = `const at=id=>document.getElementById(id),last=data.times.length-1;let here=0;
function show(to,scrolls){here=Math.max(0,Math.min(last,to));const cells=at('states').children;for(const c of cells){c.textContent='';c.className=''}
cells[0].textContent=data.times[here]??'';for(let i=0;i<=here;i++){const c=data.changes[i];if(c){cells[c[0]+1].textContent=c[1];cells[c[0]+1].className=c[2]}}
at('place').textContent=last<0?'nothing happened in this time':'step '+(here+1)+' of '+(last+1);const y=(here+1)*ROW;at('here').setAttribute('y',y-ROW/2);
if(scrolls)scrollTo({top:at('steps').getBoundingClientRect().top+scrollY+y-innerHeight/2,left:scrollX})}
const keys={ArrowRight:()=>here+1,ArrowDown:()=>here+1,ArrowLeft:()=>here-1,ArrowUp:()=>here-1,PageDown:()=>here+20,PageUp:()=>here-20,Home:()=>0,End:()=>last,
n:()=>data.faults.find(i=>i>here)??here,N:()=>data.faults.findLast(i=>i<here)??here,v:()=>data.verdict<0?here:data.verdict};
function press(key){const to=keys[key];if(to)show(to(),true);return to!==undefined}
addEventListener('keydown',e=>{if(!e.ctrlKey&&!e.metaKey&&!e.altKey&&press(e.key))e.preventDefault()});
for(const b of document.querySelectorAll('button')){b.addEventListener('click',()=>press(b.dataset.key));if(b.dataset.key==='v')b.disabled=data.verdict<0;if(b.dataset.key==='n'||b.dataset.key==='N')b.disabled=data.faults.length===0}
at('steps').addEventListener('click',e=>show(Math.round((e.clientY-e.currentTarget.getBoundingClientRect().top)/ROW)-1,false));
addEventListener('load',()=>show(data.verdict<0?0:data.verdict,data.verdict>=0));`;
