import { defineConfig } from 'vite'

// The files have fixed names and are embedded in the broker, which tells browsers when they have changed.
export default defineConfig({
  base: './',
  build: {
    outDir: '../dist',
    emptyOutDir: true,
    target: 'es2022',
    modulePreload: false,
    assetsInlineLimit: 0,
    rollupOptions: {
      output: { entryFileNames: 'page.js', assetFileNames: 'page[extname]', codeSplitting: false },
    },
  },
  // For work on the page: npm run dev, beside a broker with its defaults.
  server: { proxy: { '/api': { target: 'http://127.0.0.1:15672', changeOrigin: true } } },
})
