/** Disagreements as text, grouped by rank and cause. */
import { json } from './documents.js';
import type { Disagreement } from './replay.js';
import { RANKS } from './verdict.js';

const POD_SPEC = /(^|[ .])spec\.(containers|volumes|affinity|tolerations|securityContext|topology|dns|host|os|image)/;

function causeOf({ group, cause, label }: Disagreement): string {
  if (group === 'scenario cel') return label;
  return `${POD_SPEC.test(cause) ? 'pod spec' : group.split(/[ /]/)[1]} ${cause}`;
}

const short = (text: string) => text.replace(/a{30,}/g, (run) => `a×${run.length}`).slice(0, 400);

export function describe({ group, label, differences, kubernetes, skein }: Disagreement): string {
  const answers = differences ? [json(differences)] : [`kubernetes ${kubernetes}`, `skein      ${skein}`];
  return [`${group}: ${label}`, ...answers].map((line) => `    ${short(line)}`).join('\n');
}

/** With up to `examples` requests for each cause. */
export function summarize(disagreements: readonly Disagreement[], ranks: string, examples: number): string {
  const lines: string[] = [];
  const table: string[] = [];
  for (const [rank, meaning] of Object.entries(RANKS)) {
    const ofRank = disagreements.filter((one) => one.rank === rank);
    const causes = new Map<string, Disagreement[]>();
    for (const one of ofRank) causes.set(causeOf(one), [...(causes.get(causeOf(one)) ?? []), one]);
    table.push(`${rank} ${String(ofRank.length).padStart(6)} ${String(causes.size).padStart(4)} causes  ${meaning}`);
    if (!ranks.includes(rank)) continue;
    for (const [cause, all] of causes)
      lines.push(`${rank} ${all.length}× ${cause}`, ...all.slice(0, examples).map(describe));
  }
  return [...lines, '', ...table].join('\n');
}
