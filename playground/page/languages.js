// The stories in other languages. What the simulator itself says stays in English, the language of docs and logs.

import { CHINESE } from 'page/scenes-zh.js';
import { GERMAN } from 'page/scenes-de.js';
import { SCENES } from 'page/scenes.js';

export const LANGUAGES = { en: 'English', de: 'Deutsch', zh: '中文' };

/** For each scene: its title, the question about its broken rule, and for each step its text and its button. */
const TRANSLATIONS = { de: GERMAN, zh: CHINESE };

/** The first of a browser's languages that the page has. */
export const languageOf = wanted => wanted.map(tag => tag.split('-')[0]).find(code => code in LANGUAGES) ?? 'en';

/** The texts of a scene in a language; in English if it has no translation. */
export function storyIn(language, scene) {
  const translation = TRANSLATIONS[language]?.[scene.id];
  return translation ? { ...translation, steps: translation.steps.map(([text, button]) => ({ text, button })) } : scene;
}

/** The translations whose steps and buttons are not those of their scenes, for the page's check. */
export function lacks() {
  const shape = ({ steps, broken }) => String([...steps.map(step => step.button), broken].map(Boolean));
  const isOdd = (language, scene) => !TRANSLATIONS[language][scene.id] || shape(storyIn(language, scene)) !== shape(scene);
  return Object.keys(TRANSLATIONS).flatMap(language => SCENES.filter(scene => isOdd(language, scene)).map(scene => `${language}: ${scene.id}`));
}
