/** A cache of the last result: a write carries the same second several times, and so do the writes around it. */
let lastSecond = NaN;
let lastText = '';

/** RFC 3339 with whole seconds, the form of `metav1.Time`. */
export function rfc3339(ms: number): string {
  const second = Math.floor(ms / 1000);
  if (second !== lastSecond) {
    lastText = new Date(ms).toISOString().replace(/\.\d{3}Z$/, 'Z');
    lastSecond = second;
  }
  return lastText;
}
