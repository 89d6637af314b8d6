// Finds the path on which a map draws a link, so that it passes through no other device.
// The dashboard and the replay use it. topologies/reporting/link_paths.py does the same, and explains the method.
// `positionAt` gives the place of a moving device.

export const CURVED_LINKS_MAX = 1000;
const STRAIGHT_CLEARANCES = 0.6;
const BULGES = [0, 0.5, -0.5, 1, -1, 1.5, -1.5, 2, -2];
const ARC_SEGMENTS = 12;
const DETOUR_STEPS = [-1, -0.8, -0.4, 0, 0.4, 0.8, 1];

// The corners of a path that stays about `clearance` away from the other `centres`. A point is [x, y].
export function pathAround(start, end, centres, clearance) {
  const length = Math.hypot(end[0] - start[0], end[1] - start[1]);
  if (length <= clearance) return [start, end];
  const cos = (end[0] - start[0]) / length;
  const sin = (end[1] - start[1]) / length;
  const nearby = [];
  for (const centre of centres) {
    const x = (centre[0] - start[0]) * cos + (centre[1] - start[1]) * sin;
    const y = (centre[1] - start[1]) * cos - (centre[0] - start[0]) * sin;
    if (clearance / 2 < x && x < length - clearance / 2 && Math.abs(y) < 3 * clearance) nearby.push([x, y]);
  }
  if (nearby.every(([, y]) => Math.abs(y) >= STRAIGHT_CLEARANCES * clearance)) return [start, end];
  const onMap = ([x, y]) => [start[0] + x * cos - y * sin, start[1] + x * sin + y * cos];
  return [start, ...curveAround(length, nearby, clearance).map(onMap), end];
}

// The corners between the link's ends. x runs along the link, and y is the distance from it.
function curveAround(length, centres, clearance) {
  const height = (bulge, x) => (4 * bulge * clearance * x * (length - x)) / length ** 2;
  const obstacles = (bulge) => centres.filter(([x, y]) => Math.abs(y - height(bulge, x)) < clearance);
  const counts = BULGES.map((bulge) => obstacles(bulge).length);
  const best = BULGES[counts.indexOf(Math.min(...counts))];
  const inTheWay = obstacles(best);
  const xs = inTheWay.flatMap(([x]) => DETOUR_STEPS.map((step) => x + step * clearance));
  for (let n = 1; n < ARC_SEGMENTS; n++) xs.push((length * n) / ARC_SEGMENTS);
  const corners = [];
  for (const x of xs.sort((a, b) => a - b)) {
    let y = height(best, x);
    for (const [deviceX, deviceY] of inTheWay) {
      if (Math.hypot(x - deviceX, y - deviceY) >= clearance) continue;
      const side = height(best, deviceX) >= deviceY ? 1 : -1;
      y = deviceY + side * Math.sqrt(clearance ** 2 - (x - deviceX) ** 2);
    }
    if (0 < x && x < length) corners.push([x, y]);
  }
  return corners;
}

// The [x, y] at time `t` on a track of [time, x, y]. Before and after the track, it is that of the nearer end.
export function positionAt(way, t) {
  const next = way.findIndex(([time]) => time > t);
  if (next <= 0) return way.at(next).slice(1);
  const [a, b] = [way[next - 1], way[next]];
  return [1, 2].map((axis) => a[axis] + ((t - a[0]) / (b[0] - a[0])) * (b[axis] - a[axis]));
}
