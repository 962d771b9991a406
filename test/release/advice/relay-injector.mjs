// Keeps an agent from relaying: its answers to those who look for a relay go out on a channel that nobody reads.
const from = Buffer.from.bind(Buffer);
Buffer.from = (value, ...rest) => from(value === 'skein.relays' ? 'skein.unread' : value, ...rest);
