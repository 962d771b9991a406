/**
 * The round-trip time of one link and its variation, from timestamps in heartbeats, smoothed as TCP does (RFC 6298).
 * The two clocks need not agree: each side returns the other's last timestamp, advanced by the time for which it held
 * it (RFC 7323, RFC 3550).
 */

/** Longer samples come from a peer that was stopped, or from a wrong timestamp. */
const MAX_SAMPLE_MS = 10_000;

/** The shortest of this many samples is the link's own delay: a busy CPU at either end delays only some. */
const WINDOW = 16;
/** Links with a shorter round trip are local and get no slack, in milliseconds. */
const LOCAL_MS = 10;
/** TCP doubles its timeout with each loss of a segment: three in a row take about this many timeouts. */
const TIMEOUTS = 8;
/** A dead sequencer must still be replaced before the write leases of volumes run out, in milliseconds. */
export const MAX_SLACK_MS = 2_000;

export class RoundTripTime {
  /** Undefined until the first sample. */
  rttMs: number | undefined;
  /** The shortest recent round trip. */
  floorMs: number | undefined;
  private variationMs = 0;
  private readonly recent: number[] = [];
  /** The other side's clock minus this one's, as of its last heartbeat. */
  private offsetMs: number | undefined;

  /** How much longer than on a LAN the other side may be silent, in milliseconds. Undefined until the first sample. */
  get slackMs(): number | undefined {
    if (this.rttMs === undefined || this.floorMs === undefined) return undefined;
    return this.floorMs < LOCAL_MS ? 0 : Math.min(TIMEOUTS * (this.rttMs + 4 * this.variationMs), MAX_SLACK_MS);
  }

  /** What a heartbeat sent now returns to the other side. */
  echo(nowMs: number): number | null {
    return this.offsetMs === undefined ? null : nowMs + this.offsetMs;
  }

  /**
   * Takes the timestamps of a heartbeat. `isBusy`: one side is short of CPU, which must not
   * make the link look long, because the sequencer would move.
   */
  received(sentMs: unknown, echoMs: unknown, nowMs: number, isBusy = false): void {
    if (typeof sentMs === 'number' && Number.isFinite(sentMs)) this.offsetMs = sentMs - nowMs;
    if (typeof echoMs !== 'number') return;
    const sampleMs = nowMs - echoMs;
    if (!(sampleMs >= 0 && sampleMs <= MAX_SAMPLE_MS)) return;
    if (isBusy && sampleMs > (this.floorMs ?? Infinity)) return;
    if (this.recent.push(sampleMs) > WINDOW) this.recent.shift();
    this.floorMs = Math.min(...this.recent);
    // The first samples of a link often measure a peer that is starting. A much shorter one disproves them.
    const isBestSoFar = this.recent.length < WINDOW && sampleMs === this.floorMs;
    if (this.rttMs === undefined || (isBestSoFar && sampleMs < this.rttMs / 2)) {
      this.rttMs = sampleMs;
      this.variationMs = 0;
      return;
    }
    this.variationMs += (Math.abs(this.rttMs - sampleMs) - this.variationMs) / 4;
    this.rttMs += (sampleMs - this.rttMs) / 8;
  }
}
