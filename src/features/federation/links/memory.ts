/**
 * The memory that linked clusters can make this peer hold: one budget for each link, over all its connections, and one
 * for all links.
 *
 * Streams and connections report what they buffer. Past a budget the largest are closed, and past the total those of
 * the largest link first. So heartbeats and lease renewals, which are small, still pass, and one link cannot displace
 * another that uses less.
 */
import { ApiError } from '../../../api/errors.js';

const MIB = 1024 * 1024;

export interface MemoryLimits {
  readonly linkBytes: number;
  readonly totalBytes: number;
}

const LIMITS: MemoryLimits = { linkBytes: 64 * MIB, totalBytes: 128 * MIB };
/**
 * Shares of a budget: what is left after closing, so that the next byte does not need another search; for larger
 * windows; for calls.
 */
const [AFTER_CLOSING, FOR_WINDOWS, FOR_CALLS] = [7 / 8, 1 / 2, 1 / 8];

export interface Holding {
  /** May close this holder or others before it returns. Ignored after the release. */
  set(bytes: number): void;
  release(): void;
}

interface Holder {
  bytes: number;
  readonly close: () => void;
}

export class TotalMemory {
  readonly links = new Set<LinkMemory>();
  usedBytes = 0;
  windowBytes = 0;
  private isEnforcing = false;

  constructor(readonly limits = LIMITS) {}

  /** Must be called when that link's memory use has grown. */
  enforce(grown: LinkMemory): void {
    const { linkBytes, totalBytes } = this.limits;
    // Closing a stream sends a frame, which is counted too.
    if (this.isEnforcing) return;
    this.isEnforcing = true;
    try {
      if (grown.usedBytes > linkBytes) grown.closeLargest(() => grown.usedBytes <= linkBytes * AFTER_CLOSING);
      if (this.usedBytes <= totalBytes) return;
      for (const link of [...this.links].sort((a, b) => b.usedBytes - a.usedBytes)) {
        link.closeLargest(() => this.usedBytes <= totalBytes * AFTER_CLOSING);
      }
    } finally {
      this.isEnforcing = false;
    }
  }
}

export class LinkMemory {
  usedBytes = 0;
  private windowBytes = 0;
  private callBytes = 0;
  private readonly holders = new Set<Holder>();

  constructor(private readonly total: TotalMemory) {}

  /** `close` must free what is held. */
  hold(close: () => void): Holding {
    const holder = { bytes: 0, close };
    this.holders.add(holder);
    return {
      set: (bytes) => {
        if (!this.holders.has(holder)) return;
        const change = bytes - holder.bytes;
        holder.bytes = bytes;
        this.add(change);
      },
      release: () => this.drop(holder),
    };
  }

  /**
   * Reserves memory for a call until its handler has answered, since closing its stream would not stop the handler.
   * Throws a 429; returns the release function.
   */
  holdCall(bytes: number): () => void {
    if (this.callBytes + bytes > this.total.limits.linkBytes * FOR_CALLS)
      throw new ApiError(429, 'TooManyRequests', 'too many calls at once');
    this.callBytes += bytes;
    this.add(bytes);
    return () => {
      this.callBytes -= bytes;
      this.add(-bytes);
    };
  }

  /**
   * Whether a stream's window may grow by this much. Readers that stall with large windows must not fill the budget.
   */
  growWindow(bytes: number): boolean {
    const { limits, windowBytes } = this.total;
    if (this.windowBytes + bytes > limits.linkBytes * FOR_WINDOWS) return false;
    if (windowBytes + bytes > limits.totalBytes * FOR_WINDOWS) return false;
    this.windowBytes += bytes;
    this.total.windowBytes += bytes;
    return true;
  }

  releaseWindow(bytes: number): void {
    this.windowBytes -= bytes;
    this.total.windowBytes -= bytes;
  }

  /** Closes the largest first, and among equals the newest. */
  closeLargest(isEnough: () => boolean): void {
    if (isEnough()) return;
    for (const holder of [...this.holders].reverse().sort((a, b) => b.bytes - a.bytes)) {
      if (isEnough() || holder.bytes === 0) return;
      this.drop(holder);
      holder.close();
    }
  }

  private drop(holder: Holder): void {
    if (this.holders.delete(holder)) this.add(-holder.bytes);
  }

  private add(bytes: number): void {
    const { total } = this;
    this.usedBytes += bytes;
    total.usedBytes += bytes;
    if (this.usedBytes > 0) total.links.add(this);
    else total.links.delete(this);
    if (bytes > 0) total.enforce(this);
  }
}
