// Draws a dashboard with the components of Grafana's own panels, when `draw.mjs` calls `window.draw`.

import 'uplot/dist/uPlot.min.css';

import { ThemeContext } from '@grafana/data';
import { GlobalStyles, Icon, InlineField, Input, PanelChrome, Stack, Text } from '@grafana/ui';
import { flushSync } from 'react-dom';
import { createRoot } from 'react-dom/client';

import { framesOf, theme } from './frames.js';
import { HEAD } from './layout.mjs';
import { clock, KINDS } from './panels.jsx';

/** What Grafana has above the panels. In place of the switch of each mark, it has the mark's colour. */
function Head({ dashboard, variables, marks, from, to }) {
  const chosen = dashboard.templating.list.filter(({ type }) => type === 'query');
  return (
    <div style={{ height: HEAD, padding: '12px 8px 0' }}>
      <Stack direction="column" gap={1.5}>
        <Stack justifyContent="space-between">
          <Text variant="h4">{dashboard.title}</Text>
          <Text color="secondary">
            <Icon name="clock-nine" /> {clock(from)} to {clock(to)} UTC
          </Text>
        </Stack>
        <Stack alignItems="baseline" gap={1}>
          {chosen.map(({ name, label, multi }) => (
            <InlineField key={name} label={label}>
              <Input readOnly width={multi ? 8 : 14} value={multi ? 'All' : variables[name]} />
            </InlineField>
          ))}
          {marks.map(({ name, colour }) => (
            <span key={name} style={{ marginLeft: 12, fontSize: 12 }}>
              <span style={{ borderLeft: `2px dashed ${theme.visualization.getColorByName(colour)}`, paddingLeft: 6 }}>{name}</span>
            </span>
          ))}
        </Stack>
      </Stack>
    </div>
  );
}

function Row({ panel }) {
  return (
    <Stack alignItems="center" height={4}>
      <Icon name={panel.collapsed ? 'angle-right' : 'angle-down'} />
      <Text variant="h5">{panel.title}</Text>
      {panel.collapsed && (
        <Text color="secondary" variant="bodySmall" italic>
          ({panel.panels.length} panels)
        </Text>
      )}
    </Stack>
  );
}

function Panel({ panel, frames, width, height, picture }) {
  const Kind = KINDS[panel.type];
  const padding = panel.type === 'stat' || panel.type === 'table' ? 'none' : 'md';
  return (
    <PanelChrome title={panel.title} description={panel.description} {...{ width, height, padding }}>
      {(width, height) => <Kind {...{ panel, frames, width, height, picture }} />}
    </PanelChrome>
  );
}

function Dashboard({ picture }) {
  return (
    <div style={{ position: 'relative', height: picture.height, background: theme.colors.background.canvas }}>
      {picture.hasHead && <Head {...picture} />}
      {picture.placed.map(({ left, top, ...place }) => (
        <div key={place.panel.id} style={{ position: 'absolute', left, top }}>
          {place.panel.type === 'row' ? <Row {...place} /> : <Panel {...place} picture={picture} />}
        </div>
      ))}
    </div>
  );
}

// The script that draws fails at its end if the page has reported an error.
const root = createRoot(document.getElementById('root'), { onCaughtError: reportError });

const show = content =>
  flushSync(() =>
    root.render(
      <ThemeContext.Provider value={theme}>
        <GlobalStyles />
        {content}
      </ThemeContext.Provider>,
    ),
  );

window.draw = async picture => {
  show(null);
  // A canvas does not draw its text again when a font arrives.
  await document.fonts.load('12px Inter');
  for (const place of picture.placed.filter(({ panel }) => panel.type !== 'row')) {
    place.frames = await framesOf(place.panel, place.answers, picture);
  }
  show(<Dashboard picture={picture} />);
};
