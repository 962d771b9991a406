/**
 * The round-trip time of one link and its variation, from timestamps in heartbeats, smoothed as TCP does (RFC 6298). The two clocks
 * need not agree: each side returns the other's last timestamp, advanced by the time for which it held it (RFC 7323, RFC 3550).
 */

/** Longer samples come from a peer that was stopped, or from a wrong timestamp. */
const MAX_SAMPLE_MS = 10_000;

export class LinkDelay {
  /** Undefined until the first sample. */
  rttMs: number | undefined;
  variationMs = 0;
  /** The other side's clock minus this one's, as of its last heartbeat. */
  private offsetMs: number | undefined;

  /** What a heartbeat sent now returns to the other side. */
  echo(nowMs: number): number | null {
    return this.offsetMs === undefined ? null : nowMs + this.offsetMs;
  }

  /** Takes the timestamps of a heartbeat. Older builds send none. */
  received(sentMs: unknown, echoMs: unknown, nowMs: number): void {
    if (typeof sentMs === 'number' && Number.isFinite(sentMs)) this.offsetMs = sentMs - nowMs;
    if (typeof echoMs !== 'number') return;
    const sampleMs = nowMs - echoMs;
    if (!(sampleMs >= 0 && sampleMs <= MAX_SAMPLE_MS)) return;
    if (this.rttMs === undefined) {
      this.rttMs = sampleMs;
      return;
    }
    this.variationMs += (Math.abs(this.rttMs - sampleMs) - this.variationMs) / 4;
    this.rttMs += (sampleMs - this.rttMs) / 8;
  }
}
