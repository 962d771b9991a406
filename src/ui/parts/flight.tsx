/**
 * The cluster as a skein of geese: each part flies behind the peer that orders its writes; who is missing has fallen
 * behind.
 */
import type { JSX } from 'preact';
import type { ClusterState, Part } from '../model/cluster-state.js';

const ACROSS = 92;
const BEHIND = 40;
const TOP = 22;
const WING = 64;
/** More names than these are read better in the table below. */
const MOST = 15;

interface Bird {
  readonly name: string;
  readonly x: number;
  readonly y: number;
}

function formation({ leader, members }: Part): { readonly birds: readonly Bird[]; readonly width: number } {
  const others = members.filter((name) => name !== leader);
  const ranks = Math.ceil(others.length / 2);
  const middle = WING + ranks * ACROSS;
  const birds = [leader ?? '', ...others].map((name, i) => {
    const rank = Math.ceil(i / 2);
    return { name, x: middle + (i % 2 === 0 ? -1 : 1) * rank * ACROSS, y: TOP + rank * BEHIND };
  });
  return { birds, width: 2 * middle };
}

export function Flight({ state: { parts, missing, peers } }: { readonly state: ClusterState }): JSX.Element | null {
  if (peers.length > MOST) return null;
  const flights = parts.map(formation);
  let left = 0;
  const drawn = flights.map(({ birds, width }, i) => {
    const from = left;
    left += width;
    return { birds, from, width, part: parts[i] };
  });
  const depth = Math.max(0, ...flights.flatMap(({ birds }) => birds.map(({ y }) => y)));
  const lostAt = depth + 78;
  const width = Math.max(left, (missing.length + 1) * ACROSS, 320);
  const shift = (width - left) / 2;
  const height = missing.length > 0 ? lostAt + 34 : depth + 44;
  const text = parts.map(({ members, leader }) => `${members.join(', ')} behind ${leader ?? 'nobody'}`).join('; ');
  const lost = missing.length > 0 ? `; missing: ${missing.map(({ name }) => name).join(', ')}` : '';
  return (
    <svg
      class="flight"
      viewBox={`0 0 ${width} ${height}`}
      style={{ maxWidth: `${width * 1.15}px` }}
      role="img"
      aria-label={`Peers: ${text}${lost}`}
    >
      {drawn.map(({ birds, from }, i) => (
        <g key={birds[0]?.name} transform={`translate(${shift + from} 0)`}>
          {i > 0 ? <line class="rift" x1={0} x2={0} y1={4} y2={depth + 34} /> : undefined}
          {birds.slice(1).map((bird, at) => {
            const ahead = birds[Math.max(0, at - 1)];
            return ahead ? <line key={bird.name} x1={ahead.x} y1={ahead.y} x2={bird.x} y2={bird.y} /> : undefined;
          })}
          {birds.map(({ name, x, y }, at) => (
            <g key={name}>
              <circle cx={x} cy={y} r={at === 0 ? 9 : 7} class={at === 0 ? 'leads' : ''} />
              <text x={x} y={y + 24}>
                {name}
              </text>
            </g>
          ))}
        </g>
      ))}
      {missing.map(({ name }, i) => {
        const x = width / 2 + (i - (missing.length - 1) / 2) * ACROSS;
        return (
          <g key={name} class="lost">
            <circle cx={x} cy={lostAt} r={7} />
            <text x={x} y={lostAt + 24}>
              {name}
            </text>
          </g>
        );
      })}
    </svg>
  );
}
