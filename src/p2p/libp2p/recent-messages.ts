/**
 * The last few short messages that were sent in full on one stream. Both ends keep the same list, so a message that is
 * sent again can be replaced by its place in the list. Peers at rest repeat the same reports every second.
 */

const PLACES = 8;
/** Shorter messages, such as heartbeats, gain little and would push the others out. */
const MIN_BYTES = 64;
const MAX_BYTES = 2_048;

export class RecentMessages {
  private readonly messages: Buffer[] = [];
  private next = 0;

  /** Both ends call this for every message that is sent in full, in the order of the stream. */
  add(message: Uint8Array): void {
    if (message.length < MIN_BYTES || message.length > MAX_BYTES) return;
    // The message may be part of a much larger buffer, and its receiver may change it.
    this.messages[this.next] = Buffer.from(message);
    this.next = (this.next + 1) % PLACES;
  }

  placeOf(message: Uint8Array): number | undefined {
    const place = this.messages.findIndex((one) => one.length === message.length && one.equals(message));
    return place < 0 ? undefined : place;
  }

  /** Returns a copy. Throws if there is no such message. */
  at(place: number): Uint8Array {
    const message = this.messages[place];
    if (!message) throw new Error(`there is no message ${place} to repeat`);
    return new Uint8Array(message);
  }
}
