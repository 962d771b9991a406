// A DNS server on port 53 of every address, which answers each query with the address in its argument.
import { createSocket } from 'node:dgram';
import { decode, encode } from 'dns-packet';

const socket = createSocket('udp4').bind(53);
socket.on('message', (message, from) => {
  const { id, questions } = decode(message);
  const answers = [{ name: questions[0].name, type: 'A', data: process.argv[2] }];
  socket.send(encode({ type: 'response', id, questions, answers }), from.port, from.address);
});
process.stdin.resume().on('end', () => socket.close());
