package io.github.locksteptx.internal;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import org.apache.commons.logging.LogFactory;
import org.springframework.web.context.support.WebApplicationContextUtils;
import org.springframework.web.servlet.HandlerExecutionChain;
import org.springframework.web.servlet.HandlerMapping;
import org.springframework.web.servlet.resource.ResourceHttpRequestHandler;
import org.springframework.web.util.ServletRequestPathUtils;

/** Finds out whether the application serves a request itself, for example a branch that it implements with DTM's SDK. */
final class ApplicationRoutes {
    private ApplicationRoutes() { }

    static boolean serves(HttpServletRequest request) throws ServletException {
        if (!"dispatcherServlet".equals(request.getHttpServletMapping().getServletName())) {
            return true;
        }
        var context = WebApplicationContextUtils.getRequiredWebApplicationContext(request.getServletContext());
        ServletRequestPathUtils.parseAndCache(request);
        try {
            for (HandlerMapping mapping : context.getBeansOfType(HandlerMapping.class).values()) {
                HandlerExecutionChain found = mapping.getHandler(request);
                if (found != null && !(found.getHandler() instanceof ResourceHttpRequestHandler)) {
                    return true;
                }
            }
            return false;
        } catch (ServletException e) {
            LogFactory.getLog(ApplicationRoutes.class).warn("The handler at a branch's path does not accept the call: " + e.getMessage());
            return false;
        } catch (Exception e) {
            throw new ServletException("The application has no usable handler for this branch call", e);
        } finally {
            ServletRequestPathUtils.clearParsedRequestPath(request);
        }
    }
}
