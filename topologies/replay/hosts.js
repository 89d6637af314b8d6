// Lists each host's role at the current time, and draws the progress of each replica's log.

const latestAt = (points, t) => points[countWhile(points, ([from]) => from <= t) - 1] ?? [];
const hostRows = run.hosts.map((host) => {
  const [role, position, chart] = [element("td", {}), element("td", {}), element("canvas", {})];
  $("#hosts tbody").append(element("tr", {}, element("th", {}, labelOf(host.device)), role, element("td", {}, chart), position));
  const ofGroup = run.hosts.filter(({ group }) => group === host.group).flatMap(({ progress }) => progress);
  const range = ofGroup.reduce(([low, high], [, at]) => [Math.min(low, at), Math.max(high, at)], [Infinity, 0]);
  return { ...host, role, position, chart, range };
});
$("#hosts").hidden = !hostRows.length;
$("#hosts thead").hidden = !hostRows.some(({ progress }) => progress.length);

function drawHosts() {
  const faulty = new Set(outagesAt(view.now).flatMap((outage) => outage.devices));
  const [start, end] = run.window;
  for (const { device, group, roles, progress, role, position, chart, range: [low, high] } of hostRows) {
    const [, text = "no role yet", name] = latestAt(roles, view.now);
    const inOffice = termsAt(view.now).some((term) => term.device === device && term.group === group);
    role.textContent = (name === "leader" && !inOffice ? `former ${text}` : text) + (faulty.has(device) ? " (fault)" : "");
    role.classList.toggle("faulty", faulty.has(device));
    position.textContent = latestAt(progress, view.now)[1]?.toLocaleString("en") ?? "";
    if (!progress.length) continue;
    const { pen, width, height } = cleared(chart);
    const x = (t) => Math.round((width * (t - start)) / (end - start || 1));
    pen.fillStyle = colour("load");
    progress.forEach(([t, at], n) => {
      pen.fillRect(x(t), height, x(progress[n + 1]?.[0] ?? end) - x(t), -1 - ((height - 1) * (at - low)) / (high - low || 1));
    });
    pen.fillStyle = colour("ink");
    pen.fillRect(x(view.now), 0, 1, height);
  }
}
