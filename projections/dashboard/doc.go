// Package dashboard serves the operator's web interface. Pages are rendered on the server from the
// read model and kept up to date with server-sent events. They are readable without JavaScript and
// load nothing from other hosts.
//
// Every value on a page is escaped and limited in size, and viewers see only the data that their
// role and tenants allow. By default a live page is rendered at most twice per second, regardless of
// the event rate and the number of viewers. The dashboard makes no decisions and writes to the event
// log only through [Actions]. A page may lag behind the log; the lag is displayed.
//
// # Structure
//
// [New] wires these parts together:
//
//   - router matches routes and applies authorisation and request limits.
//   - authenticator handles login and sessions.
//   - renderer executes the templates and maps errors to error pages.
//   - liveHub re-renders live pages and streams them to browsers.
//   - Page groups, such as jobPages, build the views. Each holds only the dependencies that it uses.
//
// # Adding a page
//
// A page group lists its routes:
//
//	func (pg *thingPages) routes() routeSet {
//		return routeSet{pages: []page{{
//			name:     "thing",        // templates/thing.html
//			route:    "/things/{id}", // the ID is in pageRequest.Path
//			title:    "Thing",        // a view's PageTitle method overrides it
//			nav:      "things",       // the highlighted navigation entry
//			audience: everyone,       // or staffOnly, which excludes clients
//			live:     true,           // see also the chain and every fields
//			view:     pg.show,        // func(context.Context, *pageRequest) (any, error)
//		}}}
//	}
//
// Add a new group to pageGroups. The template file defines the block "live", which is re-rendered
// and merged into the open page, and optionally the static blocks "above" and "below" for filters
// and forms. Each block is executed with a templateData, whose View field is the result of the view
// function.
//
// Viewers with equal permissions share the renderings of a live block. Its .Viewer therefore has no
// name, and the view function must return the same view for the same URL and permissions. A live
// block must not contain text inputs; a form there carries its reason in a hidden field. A view
// function rejects a request by returning an error, which errors.go maps to a page. Another
// tenant's data must be reported as errNotFound.
//
// Build a table from the cells in cells.go and render it with {{template "table" .View.Things}}.
// The shared templates badge, when, pager, empty, form, chart and properties are in
// templates/partials.html, and links.go builds the URLs. Templates must not contain style attributes
// or inline scripts, because the content security policy blocks both.
//
// A routeSet can also list actions, which handle posted forms, results, which answer a posted form
// with a page, and raws, which serve images and downloads.
package dashboard
