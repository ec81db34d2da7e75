import js from "@eslint/js";
import { defineConfig } from "eslint/config";
// It needs the API of TypeScript 6, so package.json installs that as "typescript". The compiler is TypeScript 7.
import typescript from "typescript-eslint";

export default defineConfig(js.configs.recommended, typescript.configs.recommendedTypeChecked, {
  languageOptions: { parserOptions: { project: true } },
  rules: { "@typescript-eslint/explicit-function-return-type": "error" },
});
