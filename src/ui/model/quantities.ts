/** Quantities as numbers to draw and compare, and numbers as people read them. */

const FACTORS: Readonly<Record<string, number>> = {
  n: 1e-9,
  u: 1e-6,
  m: 1e-3,
  '': 1,
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  P: 1e15,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
  Pi: 2 ** 50,
};

function numberOf(quantity: string): number {
  const [, digits = '0', suffix = ''] = /^([\d.eE+-]*?\d)([a-zA-Z]*)$/.exec(quantity) ?? [];
  return Number(digits) * (FACTORS[suffix] ?? 1);
}

/** Cores. */
export const cpuOf = numberOf;
export const bytesOf = numberOf;

export function cpuText(cores: number): string {
  if (cores === 0) return '0';
  if (cores < 0.0005) return '<1m';
  return cores >= 1 ? cores.toFixed(cores >= 10 ? 0 : 1).replace(/\.0$/, '') : `${Math.round(cores * 1000)}m`;
}
