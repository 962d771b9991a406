/** `scripts/conformance --load-images`: gives the rows' images to the Docker Engine that DOCKER_HOST names, and prints their names. */
import { loadImages } from './images.js';

const names = await loadImages([process.env['DOCKER_HOST'] ?? 'unix:///var/run/docker.sock']);
process.stdout.write(`${names.join('\n')}\n`);
