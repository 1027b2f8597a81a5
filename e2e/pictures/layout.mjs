// Where Grafana puts the panels of a dashboard.

export const WIDTH = 1600;
/** Height of the title, the variables and the switches of the marks. */
export const HEAD = 88;
const GAP = 8;
const COLUMN = (WIDTH - GAP) / 24;
const LINE = 38;

/** Panels with their places in pixels, and the height of all. Each group begins below the one before. */
function place(groups, head) {
  const placed = [];
  let lines = 0;
  for (const panels of groups) {
    const moved = lines - panels[0].gridPos.y;
    for (const panel of panels) {
      const { x, y, w, h } = panel.gridPos;
      const top = head + GAP + (y + moved) * LINE;
      placed.push({ panel, left: GAP + x * COLUMN, top, width: w * COLUMN - GAP, height: h * LINE - GAP });
      lines = Math.max(lines, y + moved + h);
    }
  }
  return { placed, height: head + GAP + lines * LINE };
}

/** The pictures of a dashboard, by what follows its name: as it opens, and its closed rows after a click on each. */
export function views({ panels }) {
  const first = { ...place([panels], HEAD), hasHead: true };
  const opened = panels.filter(row => row.collapsed).map(row => [{ ...row, collapsed: false }, ...row.panels]);
  return opened.length === 0 ? { '': first } : { '': first, '-rows': place(opened, 0) };
}
